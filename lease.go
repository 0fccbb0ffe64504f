package lockkeeper

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// errReleased is Err of a lease that was released.
var errReleased = fmt.Errorf("%w: the lease was released", ErrNotHeld)

// errPassed is Err of a lease that was passed on.
var errPassed = fmt.Errorf("%w: the lease was passed on", ErrNotHeld)

// A Lease is one hold of a lock. The client renews it until it is released or
// lost. All methods are safe for concurrent use.
type Lease struct {
	lock  *Lock
	hold  *hold         // nil for the lease of All
	parts []*Lease      // of All, by name
	outer *Lease        // whose hold a reentrant call uses
	fence atomic.Uint64 // unless there is an outer lease
	turn  int           // how many calls of this process had the hold before
	began core.Instant

	wasContended bool // its call has waited for other holders

	// Guarded by the client's mutex.
	err      error // why it is over
	isScoped bool  // see acquireMode
	released bool  // Release was called
	granted  bool  // Trace.Grant is told of it
	done     chan struct{}
	bound    map[*context.CancelCauseFunc]struct{} // of the contexts that Bind has made
	nest     *nest                                 // nil until a reentrant call comes
	atEnd    func(error)                           // tells the lease of All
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

// Slot returns the number of a Semaphore's slot, from 0 to n-1. No other holder has the same slot at the same time,
// and the fences of a slot grow from hold to hold. A reader has a slot too, and a mutex has the slot 0. The lease of All
// has the slot of its first Semaphore by name, or else that of its first reader; see Of for the others.
func (l *Lease) Slot() int {
	chosen := l.singles()[0]
	for _, part := range l.parts {
		s := part.lock.sharing
		if chosen.lock.sharing.slots == 0 && (s.slots > 0 || s.isSharer && !chosen.lock.sharing.isSharer) {
			chosen = part
		}
	}
	return chosen.hold.core.Slot
}

// IsReader reports whether the lease is that of a Shared lock. Package sqlfence refuses its claims.
func (l *Lease) IsReader() bool { return l.lock.sharing.isReader() }

// Of returns the lease of one name of [Client.All], or nil if there is no such name. Any other lease returns itself for
// its own name. Release the whole lease, not its parts.
func (l *Lease) Of(name string) *Lease {
	if l.parts == nil && l.lock.name == name {
		return l
	}
	i, found := slices.BinarySearchFunc(l.parts, name, func(part *Lease, name string) int { return strings.Compare(part.lock.name, name) })
	if !found {
		return nil
	}
	return l.parts[i]
}

// singles returns the leases of each name.
func (l *Lease) singles() []*Lease {
	if l.parts == nil {
		return []*Lease{l}
	}
	return l.parts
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

// checkParts is Err for the lease of All.
func (l *Lease) checkParts() error {
	for _, part := range l.parts {
		if err := part.Err(); err != nil {
			return l.finish(err)
		}
	}
	return nil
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
	for cancel := range bound {
		(*cancel)(err) // outside the lock: it runs callers' code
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

// markTaken marks the lease as lost: the server has just said that the owner does not have the lock.
func (l *Lease) markTaken() error {
	c := l.lock.c
	c.mu.Lock()
	err := l.lostError(core.Taken)
	l.err = err
	c.mu.Unlock()
	l.traceLoss(err)
	return err
}

// maxGiveBack is how long a call waits for the release of a lease that it does not return.
const maxGiveBack = 100 * time.Millisecond

// abandon gives back a lease that its call does not get. It waits for that until a time, and goes on in the background.
func (l *Lease) abandon(ctx context.Context, until core.Instant) {
	c, key := l.lock.c, l.lock.keys[0]
	until = min(until, c.clock.now().Add(maxGiveBack))
	c.startWithdrawal([]string{key}, func() { l.lock.source.giveBack(ctx, l) })
	c.withdrawals.await(ctx, c.clock, key, until)
}

// heldErrorLocked describes a lease of this process to the calls that wait for it.
func (l *Lease) heldErrorLocked(now core.Instant) *HeldError {
	h, s := l.hold.core, l.hold.lock.sharing
	return &HeldError{
		Name: l.lock.name,
		Holder: Holder{
			Owner: l.Owner(), Fence: l.Fence(), Label: h.Kind.Label, Since: l.lock.c.clock.at(l.began),
			Reader: s.isReader(), Slots: s.slots, Slot: h.Slot,
		},
		Left: max(0, h.Lease.Until().Sub(now)+h.Kind.Terms.Margin),
	}
}

// A nest has the inner leases of a lease. The client's mutex guards it.
type nest struct {
	inner map[*Lease]struct{} // that are not released, or have inner leases themselves
	turn  chan struct{}       // has a value while one of them has its turn; nil if they take no turns
}

func (n *nest) endTurn() {
	if n.turn != nil {
		<-n.turn
	}
}

// familyLocked appends the lease and all its inner leases.
func (l *Lease) familyLocked(to []*Lease) []*Lease {
	to = append(to, l)
	if l.nest != nil {
		for inner := range l.nest.inner {
			to = inner.familyLocked(to)
		}
	}
	return to
}

// markReleasedLocked records the first release of a lease. It reports whether that was the last lease of the turn, so
// that the lock has to be given back.
func (l *Lease) markReleasedLocked() (isLast bool) {
	l.released = true
	for ; l.released && !l.hasInnerLocked(); l = l.outer {
		if l.outer == nil {
			return true
		}
		delete(l.outer.nest.inner, l)
		l.outer.nest.endTurn()
	}
	return false
}

// markClosedLocked is markReleasedLocked for Close, which leaves the lease of Do to its call.
func (l *Lease) markClosedLocked() (isLast bool) {
	return !l.released && !l.isScoped && l.markReleasedLocked()
}

func (l *Lease) hasInnerLocked() bool { return l.nest != nil && len(l.nest.inner) > 0 }

// traceLoss calls Trace.Lose.
func (l *Lease) traceLoss(err error) {
	if trace := l.lock.c.cfg.Trace; trace != nil && trace.Lose != nil {
		trace.Lose(LoseTrace{Lease: l, Err: err})
	}
}

// traceGrant calls Trace.Grant.
func (l *Lease) traceGrant() {
	c := l.lock.c
	trace := c.cfg.Trace
	c.mu.Lock()
	l.granted = true
	over := l.err != nil
	c.mu.Unlock()
	if trace.Grant != nil {
		trace.Grant(GrantTrace{Lease: l, Passed: l.turn > 0 || l.outer != nil})
	}
	if over { // it has ended before Grant was called
		l.traceEnd()
	}
}

// traceEnd calls Trace.End.
func (l *Lease) traceEnd() {
	if trace := l.lock.c.cfg.Trace; trace != nil && trace.End != nil {
		trace.End(EndTrace{Lease: l})
	}
}
