// Command flushbench measures the cost of bringing rows from Redis into a database. It starts its
// own servers. From the root of the repository:
//
//	make bench-flush ARGS='[-quick] [-only PARTS] [-db LIST] [-layouts LIST] [-rows N] [-backlog N] [-rounds N] [-batch N] [-profile DIR]'
//
// The parts are:
//
//	speed        rows per second of a mirror, beside the same rows written to the database in bulk
//	produce      the cost of a write with a mark and without
//	take         counters and a queue, beside a loop that does the same job without protection against crashes
//	far          the same with Redis and the database 2 ms away
//	orphans      counters and queues with 1% orphans, compared with clean data and with -baseline
//	distance     2 ms away, beside the same proxies without a delay
//	cluster      taken keys on three primaries beside one server, 2 ms away
//	trips        round trips for 1,000 rows with each layout, on one server and on three primaries
//	search       one look for 100 counters among many other keys, and the walks for 20 mappings
//	follow       the time from a change without a mark to its row, and the commands while nothing changes
//	application  the latency of an application that edits the rows to which the flush adds
//	load         the time and the memory to fill an emptied Redis, beside the time of the flush
//	memory       the worker's peak under backlogs of up to 10,000,000 entries
//
// The layouts are:
//
//	mirror  marked hashes
//	follow  the same hashes without marks
//	keys    a string for each counter, taken
//	hash    a field of one hash for each counter, taken
//	queue   a list of JSON, taken
//	sql     as hash, with a statement for each entry
//	stream  large entries of a stream
//
// The parts orphans, cluster, search, follow and memory use one database: PostgreSQL if -db has it, or else the first. The
// queue of memory prefers SQLite. The parts distance and trips use SQLite only if -db has nothing else.
//
// This measures one cell, and writes the CPU profiles of its flush and its loop:
//
//	make bench-flush ARGS='-only take -db mariadb -layouts hash -rounds 1 -profile /tmp/profiles'
//
// To compare with another release, build this program in a checkout of that release:
//
//	git worktree add ../old COMMIT && cp -r lab/flushbench lab/rig ../old/lab
//	go build -C ../old/lab -o ../flushbench ./flushbench
//	make bench-flush ARGS='-only orphans -baseline ../old/flushbench'
//
// It prints tables in Markdown to standard output, and its progress to standard error. The last tables sum up the
// ratios and the times. A wrong row makes it fail.
package main
