package oracle

import (
	"math"
	"time"
)

// A Time is nanoseconds on the observer's clock: that of a synctest bubble, or the
// CLOCK_MONOTONIC that all processes of the machine share.
type Time int64

// Never is later than everything.
const Never Time = math.MaxInt64

// A Violation describes an event that breaks an invariant.
type Violation struct {
	Oracle string // O1 to O12
	Lock   string // "" is none
	At     Time
	Text   string // the processes, the conflict, and its size
}

// A Hold is one turn of one call, as its process believed in it.
type Hold struct {
	Lock  string
	Who   string // the process
	Owner string // the token on the server; turns that are passed on in a process share it
	Fence uint64
	Slots int // how many may hold the lock beside each other, by this call; 0 for a mutex
	Slot  int
	From  Time // the process learned of it
	To    Time // the lease ended: the deadline, the release, or the news of the loss, whichever was first
	// Proofs confirm the hold: its grant, then its renewals, in the order in which the
	// process learned of them.
	Proofs []Proof
	// Early is when the process was told that it had lost the lock, if that was before To; else
	// 0.
	Early Time
}

// A Ticket is a hold that was passed on.
type Ticket struct {
	Passed  Hold
	Until   Time   // the lock is kept until then at least, even if no adoption succeeds
	Adopted []Hold // the holds that it has given
}

// An Exec is a write that the server runs only for a hold that has its lock.
type Exec struct {
	Under   Hold
	At      Time // it was sent
	Outcome Outcome
	Ran     []int // its positions among all writes that the server has run under the lock
}

// A Proof is a server reply that confirms a lease. The harness works it out, not the
// product.
type Proof struct {
	Learned Time // the answer was there
	Until   Time // sent + TTL - margin on the process's clock, as the observer's time
}

// A Step is work that a process began because its lease was reported as valid.
type Step struct {
	Lock, Who, Owner string
	Fence            uint64
	At               Time
}

// A Write is one committed change of a resource in the database: the value that it was computed
// from, and the value that it set. Writes are in the order of their commits.
type Write struct {
	Resource    string
	Who         string
	Fence       uint64
	Epoch       int64 // of the claim, 0 where there is none
	Base, Value int64
}

// An OpKind is the kind of request that an Op makes.
type OpKind uint8

const (
	Acquire OpKind = iota
	Renew
	Release
)

// An Outcome is the answer that the process got.
type Outcome uint8

const (
	Yes     Outcome = iota // granted, renewed, given up
	No                     // another owner has the lock, or the lease is over
	Unknown                // no answer; the request may have run, or may still run
)

// An Op is one request of a process to the server. Acquire lasts from the first request of an
// owner until the grant or the end of the wait. A hand-off by the server counts as the Acquire of
// the new owner.
type Op struct {
	Lock, Who, Owner string
	Kind             OpKind
	Outcome          Outcome
	Call             Time
	Return           Time          // Never if it may still happen
	TTL              time.Duration // of Acquire and Renew: how long the key lives after the request ran
}

// A Wait is one call that waited for a lock.
type Wait struct {
	Lock, Who string
	Call      int64
	From      Time
	To        Time // it was served, or gave up; Never if it still waits at the end
	Served    bool
}

// A Place is one process's place in the line on the server.
type Place struct {
	Lock, Who, Owner string
	Since            Time // the line is ordered by it
	Joined           Time // the server made the place
	Gone             Time // it left, was granted, or died: from then on it does not count; Never
	Granted          Time // Never if it was not
	Deaf             bool // for some of the time, its process could not hear messages or send requests
}

// An Answer is what a call told its caller, and what it was allowed to tell, given the faults.
type Answer struct {
	Lock, Who string
	At        Time
	Said      string   // "granted", "held", "unavailable", "lost", "closed", "full", or the error's text
	Allowed   []string // all answers that are true at that moment
}
