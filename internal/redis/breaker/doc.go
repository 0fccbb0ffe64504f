// Package breaker implements the adapters' circuit breaker, which keeps a Redis client from using more connections or
// sending more requests during an outage than it does normally. Each server has a [Breaker].
//
//   - While the server is healthy, the breaker is closed and limits in-flight requests to the recent peak demand plus
//     one. The limit grows as replies arrive. It doesn't apply until the first reply is due, so a burst is sent
//     immediately.
//   - The breaker opens (trips) when the server fails or becomes unresponsive. Requests then queue without being sent,
//     so their callers have nothing to undo. Pings detect when the server recovers.
//   - Requests that were queued through an outage form a backlog. They have lower priority than new requests, and don't
//     raise the limit.
//   - Once sent, a request is given time to complete even if its caller returns earlier, because Redis clients close
//     the connection of an aborted request.
package breaker
