// Package oracle judges histories of locks, from clients under a fake clock and from real
// processes. Each oracle is a function of what an outside observer saw. It knows nothing of how
// Lockkeeper works, and has a self-test with wrong histories.
//
//	O1  Overlaps           more processes believe that they hold a lock than it allows
//	O2  Updates            an update of a resource in the database is lost
//	O3  Fences             a fence does not grow
//	O4  Leases             no order of the requests explains the server's answers
//	O5  Liveness           a wait goes on when all is well
//	O6  Order              the line is not served in order
//	O7  Answers, Losses    a caller was told something untrue
//	O8  Discipline         belief, or a step, without a proof
//	O9  Tickets            a ticket is adopted twice, or does not keep its lock
//	O10 Execs              a write on the server runs twice, or under a former hold
//
// O2, O5 and O8 hold always, the others only while the server keeps its memory. O4 is about locks
// that only mutexes use. No oracle changes its input.
// They allocate little, and write a violation's text only when they find one.
// A harness whose clock does not start at zero subtracts the start first.
//
// Porcupine judges O4. A missing answer, a refusal and the end of a lease are not operations of
// its search. Instead, a state is the set of all situations that are possible on the server, and
// instants change it in order of time: from now on a request may run, or a lease may end. So the
// search orders only requests that were answered with yes.
//
// A history for O4 needs every request that may have changed something on the server. Besides the
// acquisition that an owner knows of, these are its requests without an answer, which may run
// later and lengthen the lease, and grants that it never heard of. Both are acquisitions whose
// outcome is Unknown.
package oracle
