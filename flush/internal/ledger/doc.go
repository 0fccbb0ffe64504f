// Package ledger stores a flush job's own state in Redis. Its methods are typed, so raw script replies never leave the
// package, and it contains no SQL. docs/internals/protocol.md describes the Redis keys.
//
// The package uses these terms:
//
//   - A mark records that a key is dirty. It has a version, so acknowledging one change doesn't discard a later one.
//   - A digest is a hash of a key's value, which scans use to detect changes.
//   - An epoch numbers one worker's period as the active worker.
//   - The control hash ([Control]) holds the job's state and operator requests. A parameter named seen is the caller's
//     latest snapshot of it.
//   - Canary keys and positions reveal that Redis has lost data.
//   - A new generation begins whenever a data loss is accepted.
package ledger
