package lockkeeper

import (
	"context"
	"time"
)

// Trace is a set of hooks for metrics and tests. Any hook may be nil, and a nil *Trace adds no
// overhead.
//
// Hooks run synchronously after the event, with no internal mutex held, and may be called concurrently.
// They must return quickly and must not panic.
type Trace struct {
	// Acquire is called when the acquisition in Try, Acquire or Do finishes, and for each term of
	// Election.Run. For a multi-lock, this and the other hooks are called per lock.
	Acquire func(AcquireTrace)
	// Wait is called when a call starts waiting because the lock is held or Redis did not respond. The
	// Acquire hook follows.
	Wait func(WaitTrace)
	// Grant is called when a lock is acquired, from Redis or by a handoff within the process.
	Grant func(GrantTrace)
	// Renew is called after each renewal request.
	Renew func(RenewTrace)
	// Lose is called when a lease is lost, even if the loss is only detected on release.
	Lose func(LoseTrace)
	// Release is called at the end of each Lease.Release.
	Release func(ReleaseTrace)
	// End is called once for each Grant, when the lease is released, lost or ended by Close. If the
	// lease ends immediately, End may be called before Grant.
	End func(EndTrace)
	// Late is called when the renewal goroutine wakes up late, because the process was starved of CPU or
	// stopped, or the host was suspended.
	Late func(by time.Duration)
}

// An AcquireTrace describes a finished attempt to acquire a lock.
type AcquireTrace struct {
	Context context.Context // the caller's context
	Name    string
	Wait    bool // true for Acquire and Do, false for Try
	Took    time.Duration
	Lease   *Lease // nil if the lock was not acquired
	Err     error
}

// A WaitTrace describes a call that has started waiting.
type WaitTrace struct{ Name string }

// A GrantTrace describes an acquired lock.
type GrantTrace struct {
	Lease  *Lease
	Passed bool // handed off within the process, without contacting Redis
}

// A RenewTrace describes one renewal request.
type RenewTrace struct {
	Leases int
	Took   time.Duration
	Err    error // set if the whole request failed, leaving all leases unchanged
}

// A LoseTrace describes a lost lease.
type LoseTrace struct {
	Lease *Lease
	Err   error // a *LostError
}

// A ReleaseTrace describes the release of a lease.
type ReleaseTrace struct {
	Context context.Context // the caller's context
	Lease   *Lease
	Passed  bool // handed off within the process, without contacting Redis
	Took    time.Duration
	Err     error
}

// An EndTrace describes a lease that has ended.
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
