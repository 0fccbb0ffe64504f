package lockkeeper

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A hold is a lock that this process has. The calls of the process take turns with it, each with a
// Lease of its own. The client's mutex guards it.
type hold struct {
	core      *core.Hold
	line      *line  // nil if the lock was taken outside a line
	lock      *Lock  // whose key it is
	ttl       string // the TTL that renewals ask for, in ms
	turn      *Lease
	confirmed bool  // a call has waited for the replicas
	replicas  int   // how many replicas are known to have it
	renewErr  error // of the last renewal, if that failed

	mayBeRaised bool // a request has asked for another fence
}

// start completes a hold that core has created.
func (h *hold) start(ln *line, l *Lock) {
	h.line, h.lock, h.ttl = ln, l, l.ttl
	h.core.Lease.Holder = h
}

// give begins the turn of a call, and notifies the call. c.mu must be held.
func (c *Client) give(h *hold, a *call, now core.Instant) {
	first := h.turn == nil
	l := &a.turn
	*l = Lease{lock: a.lock, hold: h, body: a.body, turn: h.core.Turns(), began: now}
	l.fence.Store(h.core.Fence())
	h.turn = l
	longest := a.lock.maxHold
	if a.lock.needsReplicas() {
		longest = 0 // until they have the lock
	}
	if first {
		h.core.Lease.Limit(now, longest)
		c.keep(&h.core.Lease, now)
	} else {
		c.limitTurn(h, now, longest)
	}
	a.lease = l
	a.notify()
}

// limitTurn sets the longest time of the current turn; 0 is no limit. c.mu must be held.
func (c *Client) limitTurn(h *hold, now core.Instant, longest time.Duration) {
	c.keeper.Limit(&h.core.Lease, now, longest)
	c.wakeKeeper(now)
}

// A Lease is one hold of a lock. The client renews it until it is released or
// lost. All methods are safe for concurrent use.
type Lease struct {
	lock  *Lock
	hold  *hold         // nil for the lease of All
	parts []*Lease      // of All, by name
	outer *Lease        // whose hold a reentrant call uses
	fence atomic.Uint64 // unless there is an outer lease
	body  bool          // a Do or Election.Run releases it
	turn  int           // how many calls of this process had the hold before
	began core.Instant

	// Guarded by the client's mutex.
	err      error // why it is over
	released bool  // Release was called
	granted  bool  // Trace.Grant is told of it
	done     chan struct{}
	bound    map[*boundContext]struct{}
	nest     *nest       // nil until a reentrant call comes
	atEnd    func(error) // tells the lease of All
}

// Name returns the lock's name. For All, it returns the names with commas between them.
func (l *Lease) Name() string { return l.lock.name }

// String returns the lock's name and the fence, for logs.
func (l *Lease) String() string { return fmt.Sprintf("%s (fence %d)", l.lock.name, l.Fence()) }

// Client returns the client that has acquired the lease.
func (l *Lease) Client() *Client { return l.lock.c }

// Owner returns the random token of this hold, which the lock's value on the server contains. If the
// calls of a process pass the lock on among themselves, the value keeps the owner of the first call.
// The owners of the others are the same with a number at the end. The lease of All has none: see Of.
func (l *Lease) Owner() string {
	if l.parts != nil {
		return ""
	}
	owner := bareOwner(l.hold.core.Owner)
	if l.turn == 0 {
		return owner
	}
	return owner + "." + strconv.Itoa(l.turn)
}

// Fence returns the hold's number: larger than that of every earlier hold of the
// name. It changes only by RaiseFence. The lease of All has the fence 0, which is none, because the fences of
// different names can't be compared: see Of.
func (l *Lease) Fence() Fence {
	for l.outer != nil {
		l = l.outer
	}
	return Fence(l.fence.Load())
}

// Deadline returns when the lease ends unless a renewal succeeds. The key expires later, by the margin
// at least.
func (l *Lease) Deadline() time.Time {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()
	until := core.Never
	for _, lease := range l.singles() {
		until = min(until, lease.hold.core.Lease.Until())
	}
	return c.clock.at(until)
}

// Done returns a channel that is closed when the lease is over: lost or released.
func (l *Lease) Done() <-chan struct{} {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()
	return l.doneLocked()
}

func (l *Lease) doneLocked() <-chan struct{} {
	if l.done == nil {
		l.done = make(chan struct{})
		if l.err != nil {
			close(l.done)
		}
	}
	return l.done
}

// Err returns nil while the lease may be relied on. After that it returns a *LostError, or an error
// that matches ErrNotHeld (released) or ErrClosed. It checks the clock itself, so the first call after
// a pause of the process notices a loss.
func (l *Lease) Err() error {
	if l.parts != nil {
		return l.checkParts()
	}
	return l.errAt(l.lock.c.clock.now())
}

func (l *Lease) errAt(now core.Instant) error {
	c := l.lock.c
	c.mu.Lock()
	h := l.hold
	if l.err == nil && c.keeper.Expire(&h.core.Lease, now) {
		c.mu.Unlock()
		h.lose(h.core.Lease.End(), now)
		c.mu.Lock()
	}
	defer c.mu.Unlock()
	return l.err
}

// lose ends a hold before its time. The current turn is lost, and the calls that wait for the next one
// have to ask the server.
func (h *hold) lose(end core.End, now core.Instant) {
	c := h.lock.c
	c.mu.Lock()
	c.keeper.Drop(&h.core.Lease)
	l := h.turn
	if h.line != nil {
		h.line.apply(now, h.line.core.Lost(now, h.core))
	}
	c.mu.Unlock()
	l.loseFamily(end)
}

// loseFamily ends a lease and its inner leases as lost.
func (l *Lease) loseFamily(end core.End) {
	c := l.lock.c
	c.mu.Lock()
	err, family := l.lostError(end), l.familyLocked(nil)
	c.mu.Unlock()
	for _, lease := range family {
		if lease.finish(err) == err {
			lease.traceLoss(err)
		}
	}
}

// finish ends the lease with its channel and contexts, once. It returns why the lease is over.
func (l *Lease) finish(err error) error {
	c := l.lock.c
	c.mu.Lock()
	if l.err != nil {
		defer c.mu.Unlock()
		return l.err
	}
	l.err = err
	if l.done != nil {
		close(l.done)
	}
	bound, granted, atEnd := l.bound, l.granted, l.atEnd
	l.bound = nil
	c.mu.Unlock()
	for b := range bound {
		b.cancel(err) // outside the lock: it runs callers' code
	}
	if atEnd != nil {
		atEnd(err)
	}
	if granted {
		l.traceEnd()
	}
	return err
}

func (l *Lease) lostError(end core.End) error {
	e := &LostError{Name: l.lock.name, Fence: l.Fence()}
	switch end {
	case core.Taken:
		e.Reason = script.NotOurs
	case core.HeldMost:
		e.Reason = fmt.Sprintf("held for %s, the longest time that WithMaxHold allows", l.lock.maxHold)
	default:
		e.Reason = "no renewal was answered in time"
		e.Err = l.hold.renewErr
	}
	return e
}

// Bind returns a context that ends when parent does, or when the lease is over,
// with Err as its cause. Several contexts can be bound. Calling cancel frees it and
// does not touch the lease. A lock that is Reentrant finds the lease in this context.
func (l *Lease) Bind(parent context.Context) (context.Context, context.CancelFunc) {
	inner, cancel := context.WithCancelCause(parent)
	b := &boundContext{Context: inner, lease: l, cancel: cancel}
	if err := l.Err(); err != nil {
		cancel(err)
		return b, func() {}
	}
	c := l.lock.c
	c.mu.Lock()
	if err := l.err; err != nil { // it ended after the call of Err
		c.mu.Unlock()
		cancel(err)
		return b, func() {}
	}
	if l.bound == nil {
		l.bound = make(map[*boundContext]struct{})
	}
	l.bound[b] = struct{}{}
	c.mu.Unlock()
	return b, func() {
		c.mu.Lock()
		delete(l.bound, b)
		c.mu.Unlock()
		cancel(context.Canceled)
	}
}

// boundContext checks the lease's clock in each call of Err. So after SIGSTOP and SIGCONT, the work's
// next check notices a loss, even before the keeper has run.
type boundContext struct {
	context.Context
	lease  *Lease
	cancel context.CancelCauseFunc
}

func (b *boundContext) Value(key any) any {
	if key == (boundKey{}) {
		return b
	}
	return b.Context.Value(key)
}

func (b *boundContext) Err() error {
	if err := b.Context.Err(); err != nil {
		return err
	}
	if err := b.lease.Err(); err != nil {
		b.cancel(err) // the goroutine that found the loss may not have done so yet
	}
	return b.Context.Err()
}

// run runs fn under the lease, and releases it however fn ends.
func (l *Lease) run(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) (err error) {
	bound, cancel := l.Bind(ctx)
	defer func() {
		lost := l.Err() // before the release, which ends it too
		cancel()
		rerr := l.Release(ctx)
		if lost == errPassed {
			lost = nil
		}
		switch {
		case lost == nil && errors.Is(rerr, ErrLost):
			lost = rerr
		case errors.Is(rerr, ErrUnavailable):
			l.lock.c.cfg.Logger.Warn("lock not released; its TTL frees it", "error", rerr)
		}
		err = joinLoss(err, lost)
	}()
	return fn(bound, l)
}

// joinLoss adds the loss of the lease to the work's error, unless that contains it already.
func joinLoss(err, lost error) error {
	if lost == nil || errors.Is(err, lost) {
		return err
	}
	if err == nil {
		return lost
	}
	return errors.Join(err, lost)
}

// endTaken ends the lease: before its release, the server said that the owner does not have the lock.
func (l *Lease) endTaken() error {
	c := l.lock.c
	now := c.clock.now()
	c.mu.Lock()
	end := c.keeper.Taken(&l.hold.core.Lease)
	c.mu.Unlock()
	if end != core.Withdrawn { // released meanwhile
		l.hold.lose(end, now)
	}
	return l.Err()
}

// maxRaise is the largest fence that RaiseFence accepts. The scripts' numbers are floats, exact up to
// 2^53, and the counter must stay below that.
const maxRaise = Fence(1 << 52)

// RaiseFence gives the lease a fence above seen, in one round trip. Use it if a store has seen a larger
// fence, because the counter on the server was lost or rolled back. Later holds get larger ones still.
// If the lease does not have the lock any more, the error matches ErrLost. A seen above 2^52 is no
// fence of Lockkeeper and is refused.
func (l *Lease) RaiseFence(ctx context.Context, seen Fence) error {
	if l.parts != nil {
		return invalidf("the lease of All has no fence: raise that of one name, see Lease.Of")
	}
	if !seen.Valid() {
		return invalidf("fence 0 is no fence")
	}
	if seen > maxRaise {
		return invalidf("fence %s: no fence is above %s", seen, maxRaise)
	}
	if err := l.Err(); err != nil {
		return err
	}
	const op = "raise the fence of"
	if err := notStarted(ctx); err != nil {
		return unavailable(op, l.lock.name, err)
	}
	c := l.lock.c
	c.mu.Lock()
	bound := l.hold.core.Lease.Bound(c.clock.now())
	l.hold.mayBeRaised = true
	c.mu.Unlock()
	reply, err := l.hold.sendRaise(ctx, min(bound, c.deadlineOf(ctx)), seen)
	if err != nil {
		return unavailable(op, l.lock.name, err)
	}
	fence := number(reply)
	switch {
	case reply == int64(0):
		return l.endTaken()
	case fence <= 0 || Fence(fence) <= seen:
		return unavailable(op, l.lock.name, unexpected(reply))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if l.err != nil { // it was given back meanwhile
		l.hold.core.Raise(uint64(fence), false)
		return l.err
	}
	l.hold.core.Raise(uint64(fence), true)
	l.hold.turn.fence.Store(l.hold.core.Fence())
	return nil
}

// sendRaise asks for a fence above seen. It returns the reply as raise.lua has it.
func (h *hold) sendRaise(ctx context.Context, bound core.Instant, seen Fence) (any, error) {
	l, c, owner := h.lock, h.lock.c, h.core.Owner
	if !l.sharing.isSharer {
		return c.run(ctx, c.grantScripts.raise, bound, l.keys[:2], []string{owner, seen.String()})
	}
	reply, err := c.run(ctx, c.grantScripts.transfer, bound, l.scriptKeys(), []string{owner, l.ttl, "", "0", owner, seen.String()})
	if v, _ := reply.([]any); len(v) == 4 {
		return v[1], err
	}
	return reply, err
}
