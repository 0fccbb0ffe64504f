// Command flushbench measures the cost of bringing rows from Redis into a database. It starts its
// own servers. From the root of the repository:
//
//	go run ./lab/flushbench [-quick] [-only PARTS] [-rows N] [-rounds N] [-batch N] [-profile DIR]
//
// The parts are:
//
//	speed    rows per second and CPU per row until no key is dirty, on each database,
//	         beside the same rows written to the database directly
//	load     the time and the memory to fill an emptied Redis from 1,000,000 rows,
//	         beside the time of their flush
//	memory   the worker's peak, from few dirty keys to many, and Redis's memory per dirty
//	         key, also when keys are written many times during an outage
//	produce  the cost of a write with a mark and without
//
// It prints tables in Markdown to standard output, and its progress to standard error.
package main
