// Package transport sends the requests of one client to Redis. It knows nothing of locks, leases, or what a script means.
//
//   - A [Transport] runs a script until its deadline.
//   - A [Batcher] sends the requests of many callers as one.
//   - [Health] says how a server is doing: whether it has failed, and how long its answers take.
//   - [Layout] says which keys one request can reach.
//
// All of them are safe for concurrent use.
package transport
