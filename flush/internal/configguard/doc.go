// Package configguard detects config changes that would corrupt or lose data.
//
// A [Meaning] describes how a mapping interprets its Redis keys: whether they hold deltas or running totals,
// whether they are consumed, and whether their rows are deleted with them. A [Reviewer] pauses a mapping in
// four cases:
//
//   - Its meaning is incompatible with the one that the job has recorded in Redis (change.go).
//   - It conflicts with another job's mapping (conflicts.go), or with one that has left that job (moves.go).
//   - A job under another prefix, with another database, consumed its keys first (owners.go).
//   - The data shows that its first pass would delete most rows or lose values (firstpass.go).
//
// The pause carries a hash of its reasons, Pause.Change. An operator accepts that hash, so a different reason
// pauses the mapping again. The hash covers each reason's ID, and not its message (reasons.go).
//
// The package uses these terms:
//
//   - The record lists the meanings that this job has run with. The registry lists the current meanings of all jobs.
//   - A field's fallback is the value that its column gets when an entry lacks the field, such as NULL. The field is
//     called erasing if a wrong field name would therefore erase a stored value or lose a consumed one.
//   - An edit is the difference between a mapping's current and recorded erasing fields. Until Redis has entries that
//     show whether the new fields exist, the edit is an open question.
//   - A mapping's family is the group of the job's mappings that read the same Redis keys.
//   - An objection is a reason for a pause that comes from inspecting the data.
//
// # Missing fields
//
// A missing field is optional, unless the entries of a take mapping point to one of these mistakes:
//
//   - An edit replaces one field with another, but an entry has the old field instead of the new one. This doesn't
//     count if the table shows that the column is new.
//   - No entry has the field of a new mapping, or of a new column that sets "field", but one has a field with a similar
//     name or with the column's name.
//
// A hash can hold a total next to its delta, such as likes and new_likes. If a mapping consumes individual hash fields,
// a similar name therefore counts only if it looks like a typo, or if the missing field would erase the column.
//
// # Excepted keys and renamed jobs
//
// A mapping that copies the excepted keys of a take mapping is paused if it is added later, or in another job.
//
// A renamed job waits for the workers of the old one to stop. A killed worker still counts as running for 10 s, so a
// drain of the new job can fail until shortly after that.
package configguard
