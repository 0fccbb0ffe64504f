// Package demo demonstrates on a single host how a flush job survives worker failures.
//
// A writer continuously changes data in Redis, and the active worker flushes it to SQLite. The demo kills that
// worker, and suspends its successor for longer than the TTL between reading a batch and writing it. The successor
// resumes unaware that it has lost the lock, so the database must reject its write.
//
// Finally, the demo compares every Redis key with its row. With the embedded Redis, it then empties Redis, waits
// for the job to halt, reloads Redis from the database, and compares again. A view counter, whose deltas the
// workers consume, must be exact both times.
//
//	summary, err := demo.Run(ctx, app, demo.Options{Seconds: 20, Workers: 3, Rate: 200, TTL: 2 * time.Second})
//
// The workers are real processes, and the faults are real signals. The parent process runs the embedded Redis, the
// writer, the fault injector and the display. Each worker reads its assignment and then one command per line from
// standard input, and writes JSON events to standard output.
package demo
