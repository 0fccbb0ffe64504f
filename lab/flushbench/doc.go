// Command flushbench benchmarks flushing from Redis to a database. It starts its own servers. Run it from the
// repository root:
//
//	make bench-flush ARGS='[-quick] [-only PARTS] [-db LIST] [-layouts LIST] [-rows N] [-backlog N] [-rounds N] [-batch N] [-profile DIR]'
//
// The parts are:
//
//	speed        a mirror's rows per second, compared with a bulk write of the same rows
//	produce      the cost of a write with and without marking its key as dirty
//	take         counters and a queue, compared with an equivalent loop that isn't crash-safe, and with -baseline
//	far          the same, with 2 ms of latency to Redis and the database
//	pools        counters on a pool from sql.Open, compared with the binary's settings, locally and at 2 ms of latency
//	orphans      counters and queues with 1% orphans, compared with clean data and with -baseline
//	distance     2 ms of latency, compared with the same proxies without it
//	cluster      consuming keys from three primaries, compared with one server, at 2 ms of latency
//	trips        round trips for 1,000 rows with each layout, on one server and on three primaries
//	search       one scan for 100 counters among many other keys, and the keyspace walks for 20 mappings
//	follow       change capture latency, and the commands sent while idle
//	large        the cost of one change in a large sorted set, with and without recheck, and with -baseline
//	idle         the load on Redis while nothing changes, and that of drain, verify and a restart
//	application  the latency of an application that updates the rows that the flush increments
//	load         the time and memory to repopulate an empty Redis, compared with the flush time
//	memory       the worker's peak memory with backlogs of up to 10,000,000 entries
//
// The layouts are:
//
//	mirror  marked hashes
//	follow  the same hashes without marks
//	keys    one string per counter, consumed
//	hash    one field per counter in a single hash, consumed
//	queue   a list of JSON entries, consumed
//	sql     like hash, with one statement per entry
//	stream  large entries of a stream
//
// The databases are sqlite (with write-ahead logging), sqlite-rollback (with a rollback journal), postgres and mariadb.
//
// The orphans, cluster, search, follow, large, idle and memory parts use one database: PostgreSQL if -db lists it, and
// otherwise the first. The memory part prefers SQLite for its queue. The pools, distance and trips parts use SQLite
// only if -db lists nothing else.
//
// The plain pool of the pools part uses pgx's defaults, or charset=utf8mb4&parseTime=True&loc=Local on MariaDB. In the
// orphans part, the job also has a parent mapping, and each workload runs with and without an updated_at trigger.
//
// To measure one table cell, with CPU profiles of the flush and the reference loop:
//
//	make bench-flush ARGS='-only take -db mariadb -layouts hash -rounds 1 -profile /tmp/profiles'
//
// To compare with another release, build this program in a checkout of that release:
//
//	git worktree add ../old COMMIT && cp -r lab/flushbench ../old/lab && cp lab/rig/child.go ../old/lab/rig
//	perl -pi -e 's,internal/test/,internal/,' ../old/lab/{flushbench,rig}/*.go  # only for 0.8 and earlier
//	go build -C ../old/lab -o ../flushbench ./flushbench
//	make bench-flush ARGS='-only take,orphans -baseline ../old/flushbench'
//
// The command prints Markdown tables to standard output, ending with a summary of ratios and times. Progress goes to
// standard error. It fails if any row is incorrect.
package main
