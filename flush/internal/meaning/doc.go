// Package meaning detects config changes that would corrupt or lose data.
//
// A [Meaning] describes how a mapping interprets its Redis keys: whether they hold deltas or running totals, whether they
// are consumed, and whether their rows are deleted with them. A [Reviewer] pauses a mapping in three cases:
//
//   - Its meaning is incompatible with the one that the job has recorded in Redis (record.go).
//   - It conflicts with another job's mapping (registry.go).
//   - The data shows that its first pass would delete most rows or lose values (firstpass.go, newrows.go).
//
// The pause carries a hash of its reasons, Pause.Change. An operator accepts that hash, so a different reason pauses the
// mapping again. In the first two cases the message itself is hashed, so rewording it invalidates stored acceptances.
package meaning
