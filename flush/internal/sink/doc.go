// Package sink writes the changes of a batch to a SQL database in one fenced transaction, and migrates and checks its
// tables. flush.SQL wraps it for the public API, and package dialect generates the statements.
//
// [SQL] is a job's database, and a [Writer] writes to it on behalf of the active worker. Start at [Writer.Write].
//
// The package uses these terms:
//
//   - A change (batch.Change) is what one Redis key or entry writes. It can expand to several rows.
//   - A row is a []any of cells: first the primary key, and then the other mapped columns.
//   - A route is the compiled form of a mapping, which says how Redis keys become rows.
//   - A custom mapping writes with the user's SQL or Go function, instead of generated statements.
//   - A consumed entry is one that a take mapping has moved from its Redis key to a hash slot's staging log.
//   - A position records how much of a staging log has been committed.
//   - Lockkeeper's own tables, such as lockkeeper_fence and lockkeeper_parked, hold the job's state.
//   - To park a consumed entry is to store it in lockkeeper_parked because it couldn't be written. It stays there until
//     an automatic retry (it is then "waiting") or until an operator acts. To unpark it is to delete it from there.
//   - A sum is a parked entry that accumulates several deltas for the same row.
package sink
