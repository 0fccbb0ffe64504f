// Package flush writes counters, queues and other data in Redis to a SQL database.
//
// A program needs a dozen names:
//
//   - [Mapping] and [Column] say which keys go to which table, with the constants of [Source], [Write], [Type] and [Merge].
//   - [NewSQL] wraps the database, and [SQL.Migrate] creates Lockkeeper's own tables in it.
//   - [New] makes an engine from a [Config], and [Engine.Run] flushes until its context ends.
//   - [Engine.Status] says how the job is doing.
//
// Most of the others serve the tools: see "The other names" below.
//
// An application counts views with INCR views:7. This adds the counts to the column views of its table
// articles, each increment exactly once:
//
//	mappings := []flush.Mapping{{
//		Keys: "views:{id}", Source: flush.Strings,
//		Take:   true, // what is written leaves Redis
//		Follow: true, // Redis reports which keys have changed
//		Table:  "articles", Write: flush.Update,
//		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
//		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
//	}}
//	sink, err := flush.NewSQL(db, sqlfence.Postgres, mappings)
//	err = sink.Migrate(ctx) // creates Lockkeeper's own tables
//	prefix := cmp.Or(locks.Prefix(), lockkeeper.NoPrefix) // that of the lock client
//	engine, err := flush.New(locks.Conn(), sink, flush.Config{Job: "views", Prefix: prefix, Mappings: mappings})
//	err = engine.Run(ctx, locks) // in every process: one works, and the others stand by
//
// Config.Interval says how often Run writes. Do not call [Session.Pass] from a schedule instead.
//
// The examples also show a queue, a mirror, [Engine.Plan] and [Engine.Load]. The package uses database/sql and
// imports no driver. docs/guides/flush.md is the guide, and docs/operations/flush.md is for operators.
//
// # Mappings
//
// A [Mapping] names the keys, their type (hash, string, JSON text, set, list, sorted set or stream) and their table.
// It can mirror keys, so that each key has its rows. Or it works on the application's own keys and tables: it updates or
// appends rows ([Write]), makes a row of every field, member or element ([Each]), adds to a column ([Merge]), or runs your
// own statements or a [WriteFunc]. With Take, it removes counters and entries of queues from Redis, and writes each
// exactly once.
//
// A missing key may have expired or been evicted. So only a recorded delete deletes a row, unless the mapping says
// otherwise (Missing, ScanDeletes).
//
// # How changes are noticed
//
// The engine finds the keys to take, and keys with a fixed name, by itself. With Mapping.Follow, it hears of changes
// from Redis. Other changes have to be marked: a mark is the note in Redis that a key has changed.
//
// A producer writes through [Producer], or in any language through the script that [MarkScript] returns. The write and
// the mark are one atomic step, and each change gets its own version. An application with transactions of its own adds
// the key to a set instead ([Keys]). If an application can't be changed, the worker compares its keys on a schedule
// (Mapping.Scan). Several changes of a key make one mark, so a database that is down costs memory per changed key, not
// per write.
//
// On a Redis Cluster, a key can be marked only if it has the hash tag of the job, such as player:{players}:7. Other
// keys need Follow, Scan, Take or a fixed name.
//
// # How they are written
//
// No marked change is lost, and a worker that another one has replaced writes nothing.
//
// An [Engine] works while its process is elected. First it claims the job in the database (package sqlfence). In a pass
// it reads marks, and then the values. It writes upserts and recorded deletes in one transaction, whose last statement
// checks the claim. After the commit it removes the marks whose version is still the one that it read. A crash at any
// point leaves marks, and the next worker continues with them. Writing a row again is harmless, because a marked key
// only sets values. While one batch is written, the next one is read.
//
// # When something fails
//
// Values are checked and converted in Go to the type of the column, in the same way for every database. If a value
// can't become a row, or the database refuses the row, the key is parked with the reason and does not delay the others;
// a later change of the key tries again. A mapping is paused, and its marks are kept, if its table can't be written to
// or too many of its keys would be parked.
//
// If Redis loses the job's data, the application's next writes would replace good rows. So the job halts ([ErrEmptied])
// until [Engine.Load] has filled Redis from the rows, or [Engine.AcceptEmpty] is called. If Redis or the database is
// restored from older data, the job stops taking ([ErrRestored]).
//
// # The other names
//
// Some programs need a few more:
//
//   - further settings of a mapping: [Each], [Absent], [Empty], [End], [Missing], [NoRow], and [WriteFunc] with [Entry];
//   - to mark changes: [Producer], [MarkScript] and [KeysOf];
//   - for metrics: [Trace] and [Stats];
//   - to end a halt: [Engine.Load], [Engine.Resync], [Engine.AcceptEmpty] and [Engine.AcceptRestored];
//   - for a store of their own: [Sink], [Term], [Change] and [Class];
//   - for a test, or an election of their own: [Engine.Begin], [Session] and [Engine.Lead].
//
// The rest serves the lockkeeper command and its web page, together with the types of its options and results:
//
//   - init, check and plan: [Draft], [Describe], [CheckMappings], [Names], [DefaultBatchOf], [Engine.Plan] and
//     [Engine.PreviewPauses];
//   - migrate and doctor: [TryFollow], [FurtherCommands], [SQL.Migration], [SQL.Losses], [SQL.SideEffects], and the methods
//     of SQL that begin with Check;
//   - status: [NewObserver], [LockName], [ErrorCode], and the parts of [Status], such as [Member] and [Backlog];
//   - an operator's commands: [Engine.Pause], [Engine.Resume], [Engine.Now], [Engine.Scan], [Engine.StepDown],
//     [Engine.Verify], [Engine.BeginDrain], and the methods for [Parked] keys.
package flush
