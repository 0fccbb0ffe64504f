// Package lockkeeper is a distributed lock on Redis that is safe to build on: one of
// many processes does the work, the others wait or stand by.
//
//	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
//	if err != nil {
//		return err
//	}
//	defer locks.Close(ctx)
//
//	err = locks.Mutex("nightly-report").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
//		return report(ctx, lease.Fence()) // ctx ends before the lock can be lost
//	})
//
// A [Lock] describes what to hold, a [Lease] is one hold of it. [Lock.Do] acquires,
// runs, renews and releases; [Lock.Try] and [Lock.Acquire] return a lease to be
// released by the caller; an [Election] keeps one process of many active. The
// connection is a [Conn]: packages goredisconn, rueidisconn and redigoconn make one from
// a Redis client, package lockkeepertest has one in memory, for tests.
//
// Besides [Client.Mutex] there are [Client.Semaphore], [Client.Shared] for readers, and [Client.All] for
// several names at once. [Lease.Pass] lets another process finish the work, and [Lease.Exec] makes a
// write in Redis that only the present holder can make. docs/guides/library.md is the guide.
//
// # What is promised
//
//   - While a lease's context is alive, no other user of a mutex or a slot has it. A lease is renewed in the
//     background for as long as it is held. The TTL on the server frees the lock of a process that
//     dies.
//   - The context ends, with a [*LostError] as its cause, before the key on the server can expire,
//     whatever the network does. It ends a TTL, minus a margin, after the client began to send the last
//     request that was answered. No call can delay that. A lost lease never comes back.
//   - No client renews or deletes the hold of another. Each hold has a random owner of
//     its own.
//   - If the outcome of a request is unknown, the client gives back in the background a lock that it
//     may have taken. A release is sent even if its context has ended, and goes on in the background if it fails.
//   - Waiters keep waiting while Redis is down, and "held by another" ([ErrHeld]) is never confused
//     with "Redis gave no usable answer" ([ErrUnavailable]).
//
// # What is not promised
//
// No lock with a TTL excludes a second holder in every case. This one relies on Redis keeping its
// memory, and on clocks that run at nearly the same rate. Two processes may believe that they hold the
// lock after a failover or a restart that loses the key, a forward jump of the server's clock, an
// operator's [Client.Break], or a pause of a process between its look at the context and its write.
// Then only the fence protects the data, and only if the store checks it.
//
// # Fences
//
// Each hold has a [Fence], a number that grows from hold to hold: by a counter, and by the server's
// clock if the counter was lost. Send it along with every write, and let the store refuse writes with a
// smaller one. That is not enough for a write that depends on an earlier read: claim the resource in
// the store first, see package sqlfence.
//
// # Clocks
//
// A process measures its leases with its monotonic clock and, on Linux, with one that also runs while
// the machine is suspended. Wall clocks of clients are never used, so they may be wrong. The rates of
// clocks may differ by as much as the margin is of the TTL. After a pause of the process, [Lease.Err]
// and Err of a bound context notice a loss before any timer has run: check them right before a step
// that must not happen twice.
//
// # Concurrency
//
// A [Client], its locks and leases are safe for concurrent use; a process normally has
// one client. It needs no goroutine per lease. A goroutine that acquires a lock which it
// already holds waits for itself, unless the lock is [Reentrant].
//
// # Waiting
//
// Waiters are served in the order in which they came. For a mutex, the line on the server has one place for each
// process, whatever the number of its goroutines. A release hands the lock to the first process of the
// line in the same step, and wakes only that process. Inside a process, the goroutines have a line of
// their own and pass the lock on without the server: each turn is a [Lease] with its own owner and
// fence. While another process waits, that goes on for at most eight turns and ten milliseconds. So a
// thousand waiters in one process do not crowd out the others.
//
// [Lock.Try] and newcomers do not overtake waiters. A waiter that has died is passed over: at once if
// its connection is closed, and otherwise after one short hand-off to it. If the holder dies, the first
// of the line has the lock within milliseconds of the end of the holder's TTL.
package lockkeeper
