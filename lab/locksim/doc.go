// Package locksim tests the full client stack on a fake clock: the library and the real go-redis or rueidis, over
// in-memory connections. The server speaks RESP and runs scripts with lockkeepertest.Memory. Each history runs in a
// testing/synctest bubble, which simulates seconds in milliseconds.
//
// A seed determines the number of clients, calls and locks, their speeds, the workload and the fault schedule. The
// package records each client's view, actions and results, and package oracle checks that history.
//
// Half of the histories also randomize client and call options, and check their guarantees. A third use all lock
// features: mutexes, semaphores, read locks, All, reentrant calls, tickets and Exec. A fifth of the rest make calls in
// bursts, to exercise request batching.
//
// Some histories deliberately violate the lock's assumptions, to check that the database loses no
// update even when a lock has two holders. At least a fifth of those must actually produce two holders.
// If the server loses all its data, a caller that was already waiting must still not overlap the holder of a mutex.
// On a fast link, a restart must cancel a holder before it admits a new caller (TestRestartCancelsHolderFirst).
// In fault-free runs, a reader or semaphore waiter at the head of the queue must not be left waiting
// while a slot is free (TestSlotsWithoutFaults). TestMistakesAreSeen verifies that the oracles reject
// corrupted histories.
//
// A bubble controls time but not goroutine scheduling. A seed therefore reproduces the faults and the workload, but not
// the order of goroutines within an instant, and a failure may take several runs to reproduce.
package locksim
