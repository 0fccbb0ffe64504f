// Package core holds every decision of the lock as pure state machines: events go in as method calls,
// commands come out as return values. It starts no goroutine, reads no clock and does no I/O. So a
// simulation can drive the production decisions through millions of faults, and a test can put any
// event at any instant. The root package gives the machines the time, and carries out their commands.
//
// The machines are:
//
//   - [Keeper]: when each [Lease] of a client is renewed, when its validity ends, and
//     when each line has to ask;
//   - [Line]: the calls of this process that wait for a key, first come first served, with one place in
//     the line on the server for all of them. With its [Hold], it decides which call has the next turn
//     without a request;
//   - [Try]: one attempt to take a lock without waiting;
//   - [Undo]: giving back the lock or the place in the line that an owner may have;
//   - [Release]: giving a lock back, with retries after failures.
//
// margin_and_intervals.go has their times: the margin, and the intervals of renewals, polls and retries.
//
// None of the types is safe for concurrent use: the root package guards them with its mutex.
package core
