// Command flushchaos injects faults into a flush job on real servers, and verifies that no change is lost and no stale
// value is written. Run it from the repository root:
//
//	make chaos-flush ARGS='[-duration 3m] [-db sqlite,sqlite-rollback,postgres,mariadb] [-episodes RE] [-seed N] [-keep DIR] [-plant BUG]'
//
// Writers update hashes, strings, JSON, sets, lists, sorted sets and streams at full speed. Most use flush.Producer,
// and one marks its own keys. They keep moving to new keys, so that later writes don't mask corruption. They also plant
// invalid values, and leave some of them uncorrected.
//
// Three workers connect to Redis and the database through proxies. The random faults are:
//
//   - Every two seconds, a worker is killed or suspended.
//   - Every two seconds, a connection is dropped, is delayed or loses its replies, or Redis or the database is killed
//     and restarted from disk.
//   - "Deaf" workers, which don't detect a lost lease, are suspended between read and write, or between commit and
//     acknowledgment. They resume once another worker is active, and must be fenced off.
//
// Scripted episodes run before the random faults, with the writers active:
//
//	likes      counters without marks change, and return to values that a scan has seen
//	emptied-*  Redis is emptied, and the job must change no row; the halt ends with a load that may be
//	           killed and repeated (prefer-database, prefer-redis), or without one (accept)
//	snapshot   Redis is killed, and starts from an older snapshot; the job must change no row until a load
//	copy       a worker runs on a copy of the database, also alone; it must never claim the job
//	edit-*     the workers restart with a bad config file (table, pattern, order, removed), and then
//	           with the right one; a file that would add up totals (meaning) must change no row
//	idle       the worker skips the polls of two large keys, which then change, also as its subscription is killed
//
// After each episode, the writers pause and the job is drained. Its status must become OK, and the rows, read with
// plain SQL, must then match what the writers wrote.
//
// Finally, the faults stop. Once no keys are dirty, the program compares each key with its rows field by field, and the
// parked keys with the planted ones. The exit code is 1 if it finds a violation. The -plant flag injects a bug into the
// workers, which the program must detect.
//
// # Counters and queues
//
// With -take server, sentinel or cluster, the job consumes counters and queues instead. Nothing is marked, and there
// are no episodes. Additional faults are lost commit responses, a missing row, rejected entries and their retries, a
// renamed table, killed primaries, SENTINEL FAILOVER and hash slot migrations. The counters span a thousand hash slots,
// so these faults hit a cluster mid-pipeline. After each fault, the program waits for a worker to write entries again.
//
// A concurrent application updates random rows of the counter tables in transactions, in arbitrary order, and alters
// one of the tables. None of its transactions may fail because of a lock.
//
// Redis itself loses writes in a failover, so each write also increments a reference count that is never consumed. At
// the end, each total must equal that count, and each queue must be complete and in order. The job must never halt.
//
// Two mappings update the rows that a third inserts, and wait for it with Mapping.After. Each row must get both updates
// exactly once. Another queue updates inserted rows with a keyed UPDATE and without After, and must also keep the order
// of each row's updates. A list with several statements must keep its whole order, although some of its rows never
// arrive.
//
// # Change capture
//
// With -follow server or cluster, nothing is marked. The job uses change capture for a mirror with deletes, hash fields
// and consumed counters. Additional faults are killed subscriptions, toggled notifications, failovers and hash slot
// migrations.
//
// The writers run during one or two consecutive faults, and then stop. Every row must converge without help: no scan is
// requested, and the next periodic one is an hour away. These failovers lose no writes, because a job without marks
// can't detect that.
package main
