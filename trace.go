package lockkeeper

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/hostcall"
)

// Trace is a set of hooks for metrics and tests. Any hook may be nil, and a nil *Trace adds no
// overhead.
//
// Hooks run after the event, with no internal mutex held, and may be called concurrently. They should return quickly,
// and must not panic.
//
// If a call such as Try, Extend or Release causes or detects the event, the hook runs before that call returns. A hook
// that blocks there blocks the call, and the client keeps renewing any lock that the call has not released yet.
//
// For other events, the hook runs in the background, so it can't delay a renewal or the cancellation of a lease's
// contexts. Calls of Lose and End are never dropped. Background calls of Renew and Late are dropped while 10,000 are
// pending. A blocked Lose or End can hold up later background calls of both, and the same applies to Renew and Late.
//
// [Client.Close] waits for the background calls as long as they make progress, so a backlog of slow Lose or End calls
// can keep it past its deadline.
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

// A hookMode says how the hooks for an event are called.
type hookMode uint8

const (
	directHooks     hookMode = iota // on the current goroutine, which belongs to the host
	queuedHooks                     // in the background, because other leases depend on the current goroutine
	concurrentHooks                 // in the background, but as concurrent as the renewals that cause them, or a slow hook would fall behind
)

const (
	// hookPatience is how long Close waits for a hook that doesn't return.
	hookPatience = 10 * time.Second

	// maxRenewalHooks limits the pending calls of Trace.Renew and Trace.Late. Later ones are dropped.
	maxRenewalHooks = 10_000
)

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
		l.traceEnd(directHooks)
	}
}

// traceLoss calls Trace.Lose.
func (l *Lease) traceLoss(err error, mode hookMode) {
	if c := l.lock.c; c.cfg.Trace != nil {
		callHook(c.cfg.Trace.Lose, LoseTrace{Lease: l, Err: err}, mode, &c.endHooks)
	}
}

// traceEnd calls Trace.End.
func (l *Lease) traceEnd(mode hookMode) {
	if c := l.lock.c; c.cfg.Trace != nil {
		callHook(c.cfg.Trace.End, EndTrace{Lease: l}, mode, &c.endHooks)
	}
}

// traceRenewal calls Trace.Renew.
func (c *Client) traceRenewal(result RenewTrace, mode hookMode) {
	if c.cfg.Trace != nil && (mode == directHooks || c.renewalHooks.Pending() < maxRenewalHooks) {
		callHook(c.cfg.Trace.Renew, result, mode, &c.renewalHooks)
	}
}

// traceLate calls Trace.Late.
func (c *Client) traceLate(by time.Duration) {
	if c.cfg.Trace != nil && c.renewalHooks.Pending() < maxRenewalHooks {
		callHook(c.cfg.Trace.Late, by, queuedHooks, &c.renewalHooks)
	}
}

// callHook calls a hook, which may be nil, either directly or through background.
func callHook[Event any](hook func(Event), event Event, mode hookMode, background *hostcall.Runner) {
	switch {
	case hook == nil:
	case mode == directHooks:
		hook(event)
	case mode == concurrentHooks:
		background.Go(func() { hook(event) })
	default:
		background.Enqueue(func() { hook(event) })
	}
}
