// Command flushbench measures the cost of bringing rows from Redis into a database. It starts its
// own servers. From the root of the repository:
//
//	go run ./lab/flushbench [-quick] [-only PARTS] [-db LIST] [-layouts LIST] [-rows N] [-rounds N] [-batch N] [-profile DIR]
//
// The parts are:
//
//	speed    rows per second and CPU per row until no key is dirty, on each database,
//	         beside the same rows written to the database directly
//	take     entries per second for counters and a queue, into a table and with sql,
//	         beside loops that do the same job without protection against crashes
//	backlog  the worker's peak while it takes 1,000,000 and 10,000,000 entries
//	load     the time and the memory to fill an emptied Redis from 1,000,000 rows,
//	         beside the time of their flush
//	memory   the worker's peak, from few dirty keys to many, and Redis's memory per dirty
//	         key, also when keys are written many times during an outage
//	produce  the cost of a write with a mark and without
//	follow   the time from a change without a mark to its row, among 1,000,000 keys, and
//	         the commands that Redis gets while nothing changes
//	cluster  a scan and its flush on three primaries beside one server, and follow on
//	         the three with 100,000 keys
//	distance rows per second with Redis and the database 2 ms away, beside loopback
//	stream   the worker's peak with stream entries of 300 KiB
//
// The parts follow, cluster and distance use one database: PostgreSQL if -db has it, or else the first.
//
// It prints tables in Markdown to standard output, and its progress to standard error.
package main
