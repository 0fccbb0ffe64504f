// Package ledger keeps a job's own records in Redis: the hash control, the digests of scanned keys, and
// the witnesses that show whether Redis still has the job's data. Its methods are typed, so no reply of
// Redis leaves the package. It knows no SQL. docs/PROTOCOL.md describes the keys.
package ledger
