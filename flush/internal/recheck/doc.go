// Package recheck decides when the worker compares the unchanged entries of a Redis key with their rows.
//
// Redis doesn't say which entry of a key has changed, so the worker reads them all. One such read is a [Round]:
//
//   - A full round looks up the row of every entry, which also corrects the rows that were edited in SQL.
//   - A partial round skips the entries that the worker has already written.
//
// By default, every round is full. With Mapping.Recheck, the rounds that follow a full one are partial until that much
// time has passed, or until a drain, a pause, a failed pass or a takeover casts doubt on the rows. The key is then due.
//
// A full round follows even if the key stops changing, because a partial round stores a digest that matches no value
// (ledger.PartialSuffix). Only this worker's scans expect that suffix, and only until the key is due. Any other scan
// sees a change.
//
// After a removal, a partial round of a key with several pages looks up only the rows of the removed entries.
//
// Recheck saves less beyond 50,000 small Redis keys, or as the worker's entry cache fills.
package recheck
