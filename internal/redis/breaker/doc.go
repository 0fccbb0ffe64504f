// Package breaker decides when the adapters send a request, so that a failure costs a Redis client no more connections and
// no more requests than a healthy server does. Each server has a [Gate].
//
//   - An open gate lets as many requests be on their way as the callers have needed before, and one more. That limit
//     grows with answers. Before the first one is due, it does not apply, so a burst of calls goes at once.
//   - The gate closes when the server fails or is silent. Requests then wait unsent, so their callers have nothing to
//     undo, and a ping finds out when the server is back.
//   - Requests that have waited through a failure are a backlog. They go after new ones, and do not raise the limit.
//   - A request that is sent gets time for its answer, even if its caller leaves sooner, because a Redis client closes
//     the connection of a request that it gives up.
package breaker
