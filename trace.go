package lockkeeper

import (
	"context"
	"time"
)

// A Trace has functions that a client calls, for metrics and tests. Any of them may be nil, and a nil
// *Trace costs nothing. They run after the event, in its goroutine and without a lock, several at a
// time. They must be quick, since work waits for them, and must not panic.
type Trace struct {
	// Acquire is called at the end of each Try, Acquire and Do, and for each term of Election.Run. For All, this
	// and the other functions are called for each of its locks.
	Acquire func(AcquireTrace)
	// Wait is called when a call begins to wait, since the lock is held or Redis gave no answer.
	// Acquire follows.
	Wait func(WaitTrace)
	// Grant is called when this process has got a lock, or when one of its calls has got it from
	// another.
	Grant func(GrantTrace)
	// Renew is called after each request that renews leases.
	Renew func(RenewTrace)
	// Lose is called when a lease has ended before its release, also if only the release finds that.
	Lose func(LoseTrace)
	// Release is called at the end of each Lease.Release.
	Release func(ReleaseTrace)
	// End is called once when a lease is over that Grant was called for: after its release or loss, or by
	// Close. If the lease ends at once, End can come before Grant.
	End func(EndTrace)
	// Late is called when the keeper was woken late: the process gets too little CPU, was stopped, or
	// the machine was suspended.
	Late func(by time.Duration)
}

// An AcquireTrace is an acquisition that has ended.
type AcquireTrace struct {
	Context context.Context // of the call
	Name    string
	Wait    bool // Acquire or Do, not Try
	Took    time.Duration
	Lease   *Lease // nil if there is none
	Err     error
}

// A WaitTrace is a call that has begun to wait.
type WaitTrace struct{ Name string }

// A GrantTrace is a lock that a call has got.
type GrantTrace struct {
	Lease  *Lease
	Passed bool // from another call of this process, without the server
}

// A RenewTrace is one request that renewed leases.
type RenewTrace struct {
	Leases int
	Took   time.Duration
	Err    error // of the whole request; then all leases stand as before
}

// A LoseTrace is a lease that was lost.
type LoseTrace struct {
	Lease *Lease
	Err   error // a *LostError
}

// A ReleaseTrace is a lease that was given back.
type ReleaseTrace struct {
	Context context.Context // of the call
	Lease   *Lease
	Passed  bool // to another call of this process, without the server
	Took    time.Duration
	Err     error
}

// An EndTrace is a lease that is over.
type EndTrace struct{ Lease *Lease }

// traceAcquire calls Trace.Grant if the call has got a lease, and then Trace.Acquire.
func (l *Lock) traceAcquire(result AcquireTrace) {
	if result.Lease != nil {
		result.Lease.traceGrant()
	}
	if trace := l.c.cfg.Trace; trace.Acquire != nil {
		trace.Acquire(result)
	}
}

// traceGrant calls Trace.Grant.
func (l *Lease) traceGrant() {
	c := l.lock.c
	trace := c.cfg.Trace
	c.mu.Lock()
	l.isGrantTraced = true
	over := l.err != nil
	c.mu.Unlock()
	if trace.Grant != nil {
		trace.Grant(GrantTrace{Lease: l, Passed: l.turn > 0 || l.outer != nil})
	}
	if over { // it has ended before Grant was called
		l.traceEnd()
	}
}

// traceLoss calls Trace.Lose.
func (l *Lease) traceLoss(err error) {
	if trace := l.lock.c.cfg.Trace; trace != nil && trace.Lose != nil {
		trace.Lose(LoseTrace{Lease: l, Err: err})
	}
}

// traceEnd calls Trace.End.
func (l *Lease) traceEnd() {
	if trace := l.lock.c.cfg.Trace; trace != nil && trace.End != nil {
		trace.End(EndTrace{Lease: l})
	}
}
