// Package ledger keeps a job's own records in Redis: the marks of changed keys, parked keys, the cursors of streams,
// digests, the epoch, the reports of the processes, the control hash, and the canary keys that show whether Redis still
// has the job's data. Its methods are typed, so no reply of these scripts leaves the package. It knows no SQL.
// docs/internals/protocol.md describes the keys.
package ledger
