// Package transport sends a client's requests to Redis. It is independent of locks, leases and the scripts' semantics.
//
//   - [Transport] runs a script with a deadline.
//   - [Batcher] combines concurrent requests.
//   - [Health] tracks server failures and latency.
//   - [Layout] tracks which keys can share a request.
//
// All of them are safe for concurrent use.
package transport
