// Package job holds the state that all stages of a flush job share within a process, and the operations that several
// of them need, such as listing a mapping's Redis keys.
//
// # Terms
//
//   - A route (route.Route) is a compiled mapping.
//   - The ledger (ledger.Ledger) is the job's bookkeeping in Redis, such as its dirty set, parked keys and pauses.
//   - A changed set is a Redis set in which the application lists the Redis keys that it has changed.
//   - A walk is a traversal of the Redis keyspace, or of one large Redis key, in pages.
//   - A fixed key is a key pattern without placeholders, such as "leaderboard". Finding it needs no walk.
package job
