// Package sink writes the rows of a batch to a SQL database in one fenced transaction, and migrates and checks its
// tables. flush.SQL wraps it for the public API, and package dialect generates the statements.
//
// The package uses these terms:
//
//   - A batch.Row is one Redis key or entry, converted to column values. It can expand to several table rows.
//   - A table row is a []any of cells: first the primary key, and then the other mapped columns.
//   - A custom mapping writes with the user's SQL or Go function, instead of generated statements.
//   - Lockkeeper's own tables, such as lockkeeper_fence and lockkeeper_parked, hold the job's state.
//   - A position records how much of a hash slot's staging log has been committed.
//   - A sum is a parked entry that accumulates several deltas for the same row.
package sink
