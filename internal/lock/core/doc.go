// Package core implements all of the lock's decisions as pure state machines: events are method calls, and commands are
// return values. It starts no goroutines, reads no clock and does no I/O, so a simulation can drive the production logic
// through millions of faults, and a test can inject any event at any instant. The root package supplies the time and
// executes the commands.
//
// The machines are:
//
//   - [Watchdog]: when each of a client's leases ([LeaseState]) is renewed, when its validity ends, and
//     when each wait queue polls;
//   - [WaitQueue]: the calls of this process that wait for a key, in arrival order, sharing one position in
//     the wait queue in Redis. With its [Hold], it decides which call has the next turn
//     without a request;
//   - [Try]: one attempt to acquire a lock without waiting;
//   - [Undo]: releasing the lock or the queue position that an owner may have;
//   - [Release]: releasing a lock, with retries after failures.
//
// margin_and_intervals.go defines their timing: the safety margin and the renewal and retry intervals. The poll
// intervals are in polling.go.
//
// None of the types is safe for concurrent use: the root package guards them with its mutex.
//
// # Timeline
//
// This example introduces the terms that this package and the root package use. Goroutines A, B and C share a client.
// Another process has the lock.
//
//  1. A calls Acquire. Redis queues the random owner token o1, or OWNER for short.
//  2. B calls Acquire and queues locally.
//  3. The other process releases. In a HANDOFF, Redis gives o1 the lock with a short TTL, reserving fencing tokens from
//  100. This ownership is a HOLD. The client's WATCHDOG goroutine renews it.
//  4. A gets a Lease with token 100: the first TURN.
//  5. A releases. In a LOCAL HANDOFF, B's turn begins with token 101, without contacting Redis.
//  6. B releases. Nobody waits, so Redis deletes the key. The hold ends.
//  7. C calls Acquire as o2. The request carries a server-side deadline, NotAfter.
//  8. No reply arrives. This UNANSWERED REQUEST may have run, or may still run.
//  9. C times out and returns, but o2 may own the lock.
//  10. An UNDO releases o2's lock or queue position in the background. Meanwhile, a CLEANUP BARRIER delays Try for up
//     to 500 ms.
//  11. The undo repeats until a release runs after NotAfter, or the TTL elapses.
//
// # Other terms
//
//   - A GRANT tells an owner that it holds the lock. It arrives in a reply, or in a handoff notification.
//   - [Terms] are a TTL and a safety margin.
//   - The VALIDITY is how long the process may rely on a grant or a renewal: the TTL minus the margin.
//   - A SHARER is a reader or a semaphore holder.
package core
