// Package flush implements write-behind from Redis to a SQL database. Your application writes counters, queues and
// other data to Redis, and a background worker saves the changes to the database in batches.
//
// To set up a flush job:
//
//  1. Open the database with sql.Open, or use your existing pool. With GORM, that is gormDB.DB(), and with
//     pgxpool, stdlib.OpenDBFromPool(pool).
//  2. Describe how Redis keys become rows with [Mapping] and [Column].
//  3. Create an engine with [Open], which also creates Lockkeeper's own tables.
//  4. Call [Engine.Run] in every process. It flushes until its context is canceled.
//  5. At shutdown, wait for Run to return before you close the lock client, the Redis client and the database.
//
// For example, suppose an application counts page views with INCR views:7. This job adds each increment to the
// articles.views column exactly once:
//
//	mappings := []flush.Mapping{{
//		Keys: "views:{id}", Source: flush.Strings,
//		Take:   true, // remove flushed counters from Redis
//		Follow: true, // enable change capture
//		Table:  "articles", Write: flush.Update,
//		NoRow:   flush.NoRowDrop, // discard views of deleted articles
//		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
//		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
//	}}
//	engine, err := flush.Open(ctx, locks, db, sqlfence.Postgres, flush.Config{Job: "views", Mappings: mappings})
//	err = engine.Run(ctx, locks) // call in every process; only one is active
//
// Set Config.Interval to control how often Run flushes. Don't call [Session.Pass] from a scheduler instead.
//
// The examples also cover a queue, a mirror, [Engine.Plan] and [Engine.Load]. See docs/guides/flush-go.md for the
// guide, and docs/operations/flush.md for the runbook.
//
// # Before you deploy
//
// The package imports no driver. It works with pgx, lib/pq, go-sql-driver/mysql, modernc.org/sqlite and
// mattn/go-sqlite3, and needs no session settings.
//
//   - On MySQL and MariaDB, connect with charset=utf8mb4, and pass the dialect that matches the server. On SQLite,
//     use WAL mode, a busy timeout and _txlock=immediate.
//   - Timestamps are written in UTC. If a column holds local times, as with loc=Local, set Column.StoredIn.
//   - If the lock client has a prefix, pass it to [NewProducer] too.
//   - A [WriteFunc] must return at its first database error, and the hooks in [Trace] must not block.
//   - Alert on the job's health check, because it can halt while Run keeps running. Use /check/flush/JOB of package
//     dashboard, or "lockkeeper flush status JOB --check".
//   - If the job halts, "lockkeeper flush status JOB" lists the recovery options. Repopulating Redis needs the
//     mappings, so give your program a way to call [Engine.Load].
//   - [Open] detects a clone of the database less reliably than the lockkeeper command does. Give staging its own
//     Redis server or database number, because a prefix doesn't separate the application's keys. See also
//     [SQL.SetAddress].
//
// # Mappings
//
// A [Mapping] specifies a Redis key pattern, the keys' data type ([Source]) and a target table. It can read hashes,
// strings, JSON documents, sets, lists, sorted sets and streams.
//
// By default, a mapping copies values and leaves them in Redis. With Mapping.Take, it consumes counter deltas or
// queue entries: each is removed from Redis and written exactly once.
//
// In a mirror mapping, each Redis key owns its rows. To work with existing keys and tables, a mapping can also
// update or append rows ([Write]), write one row per field, member or element ([Each]), add to a column ([Merge]),
// or run custom SQL or a [WriteFunc].
//
// A missing Redis key may have expired or been evicted, so by default rows are deleted only if the key was
// explicitly marked as deleted. Mapping.Missing and Mapping.ScanDeletes change this.
//
// # Change detection
//
// The engine automatically finds the keys of Take mappings, and keys with a fixed name. Any other key is flushed
// only after it has been marked as dirty, in one of these ways:
//
//   - Change capture: with Mapping.Follow, Redis notifies the worker of changes.
//   - Periodic scans: with Mapping.Scan, the worker searches for changed keys. Like change capture, this works
//     without modifying the application.
//   - A Lua script: [Producer], or [MarkScript] in other languages, writes and marks a key atomically, and assigns
//     each change its own version.
//   - A dirty set: the application adds the key to a set in its own Redis transaction. See [Keys].
//
// Repeated changes to a key share one mark, so during a database outage, memory use grows with the number of dirty
// keys rather than the number of writes.
//
// On Redis Cluster, the application can mark only keys that use the job name as their hash tag, such as
// player:{players}:7. Other keys need Follow, Scan, Take or a fixed name.
//
// # Failover and fencing
//
// A job's workers elect one active worker, and the rest are standbys. Marked changes survive a worker failover, and
// a worker that has been replaced can't commit.
//
// The active worker starts its epoch by claiming the job in the database (see [sqlfence]). In each pass, it then:
//
//  1. Reads a batch of marks, followed by the values of those keys.
//  2. Writes the upserts and deletes in one transaction, whose last statement checks the claim.
//  3. Acknowledges the committed batch by clearing each mark whose version hasn't changed.
//
// The worker reads the next batch while it writes the current one. If it crashes at any point, the next worker
// picks up the remaining marks. Repeating a write is safe, because flushing a dirty key only sets values.
//
// # Error handling
//
// Values are validated and converted to their column's [Type] in Go, with the same rules for every database. If a
// value is invalid or the database rejects its row, the key is parked: it goes to the job's dead-letter queue with
// the reason, and doesn't delay other keys. It is retried when it next changes.
//
// If a mapping's table isn't writable, or too many of its keys would be parked, the mapping is paused and its keys
// stay dirty.
//
// If Redis loses the job's data, flushing the application's next writes would overwrite correct rows. The job
// therefore halts with [ErrEmptied] until you repopulate Redis with [Engine.Load] or call [Engine.AcceptEmpty]. If
// Redis or the database is restored from an older snapshot, Take mappings halt with [ErrRestored].
//
// # API overview
//
// Beyond the basic setup, an application may need:
//
//   - More mapping options: [Each], [Absent], [Empty], [End], [Missing], [NoRow], [WriteFunc] and [Entry].
//   - Marking keys as dirty: [Producer], [MarkScript] and [KeysOf].
//   - Metrics: [Trace] and [Stats].
//   - Recovery from a halt: [Engine.Load], [Engine.Resync], [Engine.AcceptEmpty] and [Engine.AcceptRestored].
//   - Separate migrations, or sink settings: [NewSQL], [SQL.Migrate] and [New].
//   - A custom data store: [Sink], [Term], [Row] and [Class].
//   - Tests or custom leader election: [Engine.Begin], [Session] and [Engine.Lead].
//
// These, with their option and result types, do the work of the lockkeeper command:
//
//   - check and plan: [CheckMappings], [SQL.CheckMappings], [Engine.Plan] and [Engine.Diagnose].
//   - migrate: [SQL.Migration].
//   - status: [LockName] and the types in [Status], such as [Member] and [Backlog].
//   - Operator commands: [Engine.Pause], [Engine.Resume], [Engine.Now], [Engine.Scan], [Engine.StepDown],
//     [Engine.Verify], [Engine.BeginDrain] and the methods for [Parked] keys.
//
// Some names, such as [Draft] and [Describe], are exported only for that command. Their documentation says that they
// are not a stable API, and any release can change or remove them.
package flush
