// Package ledger stores a flush job's own state in Redis. Its methods are typed, so raw script replies never
// leave the package, and it contains no SQL. [Keys] lists the Redis keys.
//
// File names start with their subject: marks, staging, parked, control or loss. In lua/, a file with a "flags" line is
// a script, and any other file is an include.
//
// # Tracking changes
//
//   - A mark records that a key is dirty. It has a version, so acknowledging one change doesn't discard a later one.
//   - A waiting mark has moved from the dirty set to a wait set: Keys.Waiting, or Keys.Held if its mapping is paused.
//   - A digest is a hash of a key's value, which scans use to detect changes.
//   - A stream's cursor is the ID of its last flushed entry.
//   - A staged batch holds consumed entries until they are committed. A hash slot's staged batches form its staging log.
//   - To acknowledge a committed batch ([Ack]) is to remove its marks, and to store its digests and cursors.
//   - A parked key or entry can't be written, and waits in the job's dead-letter queue.
//
// # Controlling the job
//
//   - An epoch numbers one worker's period as the active worker.
//   - The control hash ([Control]) holds the job's state and operator requests. A parameter named seen is the caller's
//     latest snapshot of it.
//   - On a cluster, the job's own slot is the hash slot of the control hash and the marks.
//   - A take mapping consumes its entries. Other mappings copy values and leave them in Redis.
//   - Mappings are identified by name. The Table field of a stored record normally holds that name.
//
// # Detecting data loss
//
//   - The claim is the job's row in the lockkeeper_fence table. It proves that the job has run before.
//   - A canary key is a small key in each hash slot of a cluster. If it is missing, the slot has lost its data.
//   - A position is a timestamp that is written to both Redis and the database. If Redis has the older one, it was rolled
//     back.
//   - A gap is a mismatch between the staging logs and the database's record of the batches written.
//   - A halt stops the job after a loss, until the loss is accepted or a load repopulates Redis from the database.
//   - To accept a loss is to let the job continue despite it. If consumed entries may be affected, that begins a new
//     generation, in which Redis and the database may disagree about the entries consumed earlier.
package ledger
