// Package demo shows a flush with takeovers on one machine. A writer changes data in Redis all the time.
// One of several worker processes is active, and brings the changes into an SQLite database. The demo
// kills the active worker. It stops the next one between reading a batch and writing it, for longer than
// the TTL. When that worker continues, it can't notice that it has lost the lock, and the database has to
// refuse its write. At the end, the demo compares every key with its row. If Redis is the embedded one, the
// demo then empties it, waits for the halt, loads it from the rows, and compares once more.
// A view counter, whose increments the workers take and add up, has to be exact both times.
//
//	summary, err := demo.Run(ctx, app, demo.Options{Seconds: 20, Workers: 3, Rate: 200, TTL: 2 * time.Second})
//
// The workers are real processes, and the faults are real signals. The parent process has the embedded
// Redis, the writer, the director, which causes the faults, and the screen. A worker gets its assignment
// and then commands on its standard input, one a line, and reports events as JSON on its standard output.
package demo
