// Package core implements all of the lock's decisions as pure state machines: events are method calls, and commands are
// return values. It starts no goroutines, reads no clock and does no I/O, so a simulation can drive the production logic
// through millions of faults, and a test can inject any event at any instant. The root package supplies the time and
// executes the commands.
//
// The machines are:
//
//   - [Watchdog]: when each [LeaseState] of a client is renewed, when its validity ends, and
//     when each wait queue polls;
//   - [WaitQueue]: the calls of this process that wait for a key, in arrival order, sharing one position in
//     the wait queue in Redis. With its [Hold], it decides which call has the next turn
//     without a request;
//   - [Try]: one attempt to acquire a lock without waiting;
//   - [Undo]: releasing the lock or the queue position that an owner may have;
//   - [Release]: releasing a lock, with retries after failures.
//
// margin_and_intervals.go defines their timing: the safety margin and the renewal, poll and retry intervals.
//
// None of the types is safe for concurrent use: the root package guards them with its mutex.
package core
