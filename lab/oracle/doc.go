// Package oracle checks lock histories, recorded from real processes or from clients on a fake clock. Each oracle is a
// black-box check of observed events, independent of Lockkeeper's implementation, and is itself tested with invalid
// histories. The oracles detect these violations:
//
//	O1  Overlaps           more processes believe that they hold a lock than it allows
//	O2  Updates            an update of a resource in the database is lost
//	O3  Fences             a fencing token does not increase
//	O4  Leases             the server's responses are not linearizable
//	O5  Liveness           a waiter stays blocked in a healthy system
//	O6  Order              the wait queue is served out of order
//	O7  Answers, Losses    a caller receives an incorrect result
//	O8  Discipline         a client assumes or acts on ownership without proof
//	O9  Tickets            a ticket is adopted twice, or does not keep its lock
//	O10 Execs              a Redis write runs twice, or under a stale lease
//	O11 Expiries           a lease outlasts its expiry, or expires before it
//	O12 LostLocks          a waiter overlaps the holder of a mutex that the server has lost
//
// O2, O5, O8, O11 and O12 always apply, and the others only while Redis keeps its data. O4 covers locks that are used only
// as mutexes. Oracles don't modify their input, allocate little, and format a message only for a violation. Times must
// be relative to the start of the history.
//
// O4 uses Porcupine, whose search orders only successful requests. Missing responses, rejections and lease expiry
// aren't operations. Instead, the model's state is the set of all possible server states. It is updated
// chronologically, at each instant from which a request may run or a lease may expire.
//
// A history for O4 must include every request that may have changed the server's state. This includes unanswered
// requests, which may run later and extend the lease, and grants that the owner never received. Record both as
// acquisitions with the outcome Unknown.
package oracle
