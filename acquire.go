package lockkeeper

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A call is one acquisition. Try needs nothing more; Acquire waits in a line of its process.
type call struct {
	lock *Lock
	body bool // the call is from Do, which releases the lock itself when the client closes

	// Guarded by the client's mutex until it is ready.
	waiter core.Waiter
	ready  chan struct{} // gets a value when lease or err is set; nil while the caller does not wait
	lease  *Lease
	err    error
	turn   Lease // lease points to it: one allocation for both

	// The result of the request that the caller sends itself.
	held *HeldError
	last error // why there was no usable answer
}

// An opening is a call with the line and the hold that the first call of a line needs.
type opening struct {
	call
	line line
	hold hold
}

// manner is how a lock is acquired.
type manner struct {
	wait bool
	body bool

	// For a sharer that waits.
	gate      *gate
	hasWaited bool  // at the gate
	since     int64 // the server time in us at which that wait began, or 0
}

func (l *Lock) acquire(ctx context.Context, how manner) (*Lease, error) {
	if l.err != nil {
		return nil, l.err
	}
	if l.maxWait > 0 && how.wait {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.maxWait)
		defer cancel()
	}
	if err := notStarted(ctx); err != nil {
		return nil, unavailable("acquire", l.name, err)
	}
	if !l.c.enter() {
		return nil, ErrClosed
	}
	defer l.c.done()
	if l.parts != nil {
		return l.acquireAll(ctx, how)
	}
	trace := l.c.cfg.Trace
	if trace == nil {
		return l.obtainLease(ctx, how)
	}
	start := time.Now()
	lease, err := l.obtainLease(ctx, how)
	if lease != nil {
		lease.traceGrant()
	}
	if trace.Acquire != nil {
		trace.Acquire(AcquireTrace{Context: ctx, Name: l.name, Wait: how.wait, Took: time.Since(start), Lease: lease, Err: err})
	}
	return lease, err
}

func (l *Lock) obtainLease(ctx context.Context, how manner) (lease *Lease, err error) {
	if l.isReentrant {
		if lease, err = l.reenter(ctx, how); lease != nil || err != nil {
			return lease, err
		}
		if err := notStarted(ctx); err != nil { // it may have ended with the outer lease
			return nil, unavailable("acquire", l.name, err)
		}
	}
	if l.needsReplicas() {
		lease, err = l.obtainReplicated(ctx, how)
	} else {
		lease, err = l.obtain(ctx, how, core.Never)
	}
	if err != nil {
		l.explainOwnHold(ctx, err)
	}
	return lease, err
}

// obtain gets the lock from the server. A call that does not wait ends at until at the latest.
func (l *Lock) obtain(ctx context.Context, how manner, until core.Instant) (*Lease, error) {
	switch {
	case how.wait && l.sharing.isSharer:
		return l.awaitShared(ctx, how)
	case how.wait:
		return l.await(ctx, how)
	}
	return l.try(ctx, how.body, min(until, l.c.deadlineOf(ctx)))
}

// try carries out the steps that core.Try decides.
func (l *Lock) try(ctx context.Context, body bool, until core.Instant) (*Lease, error) {
	c := l.c
	o := &opening{call: call{lock: l, body: body}}
	now := c.clock.about()
	machine := core.NewTry(l.kind.Terms, now, until)
	owner := l.newOwner()
	var overdue *flight
	for isFirst := true; ; isFirst = false {
		q := question{lock: l, Question: core.Question{Owner: owner, Kind: l.kind, Sent: now, Bound: machine.Bound(now)}}
		q.notAfter = c.serverTime(machine.Until())
		machine.Asked(q.notAfter)
		q.Bound = c.link.stretchBound(now, q.Bound, machine.Until())
		var got response
		switch {
		case isFirst:
			got, overdue = c.sendPatiently(ctx, &q, false, machine.Until())
		case overdue != nil:
			got, overdue = c.sendBeside(ctx, &q, overdue)
		default:
			got = q.send(ctx, false)
		}
		r := o.answer(&q, got)
		now = c.clock.now()
		do, undo := machine.Replied(now, q.Sent, r)
		if do == core.Ask && ended(ctx) == nil && !c.isClosed() {
			continue
		}
		if undo {
			c.undo(l, owner, machine.Loose())
		}
		if do != core.Obtained {
			if c.isClosed() {
				return nil, ErrClosed
			}
			return nil, l.failure(ended(ctx), o.held, o.last)
		}
		if !c.take(o, &q, r.Grant, now, machine.Loose()) {
			c.undo(l, owner, machine.Loose())
			return nil, ErrClosed
		}
		return o.lease, nil
	}
}

// take gives a hold to the call that got it without waiting. Later calls stand in line behind it,
// unless it is a sharer, or this process already has a line for the key. loose are requests without an answer before q. It
// returns false if the client is closed.
func (c *Client) take(o *opening, q *question, g core.Grant, now core.Instant, loose core.Loose) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	o.hold.core = core.NewHold(q.Owner, q.Kind, q.Sent, g)
	o.hold.core.Loose = loose
	if _, busy := c.lines[q.lock.keys[0]]; busy || q.lock.sharing.isSharer {
		o.hold.start(nil, q.lock)
	} else {
		o.line.open(q.lock)
		o.line.core.Take(now, o.hold.core)
		o.hold.start(&o.line, q.lock)
	}
	c.give(&o.hold, &o.call, now)
	return true
}

// await waits in the line of the lock's key. The first call of a line sends its first request itself,
// which saves two switches between goroutines. Then the keeper takes over. A sharer has a line of its own.
func (l *Lock) await(ctx context.Context, how manner) (*Lease, error) {
	c := l.c
	now := c.clock.about()
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClosed
	}
	ln := c.lines[l.keys[0]]
	var a *call
	if ln == nil || l.sharing.isSharer {
		o := &opening{call: call{lock: l, body: how.body}}
		a, ln = &o.call, &o.line
		ln.open(l)
		ln.spare, ln.gate = &o.hold, how.gate
	} else {
		a = &call{lock: l, body: how.body, ready: make(chan struct{}, 1)}
		if n := ln.core.Len(); n >= c.cfg.MaxQueue {
			held := ln.holder(now)
			c.mu.Unlock()
			return nil, full(held, l.name, n)
		}
	}
	a.waiter = core.Waiter{Call: a, Kind: l.kind}
	move := ln.core.Join(now, &a.waiter)
	if how.hasWaited {
		ln.core.Backdate(how.since)
	}
	if move.Ask && (how.hasWaited || c.link.isSlow()) { // the caller must be able to leave before the answer
		a.ready = make(chan struct{}, 1)
		ln.apply(now, move)
		move.Ask = false
	}
	if !move.Ask {
		c.listen()
		c.mu.Unlock()
		return a.wait(ctx, ln, how)
	}
	q := ln.question(now, true, c.deadlineOf(ctx))
	c.mu.Unlock()
	got, overdue := c.sendPatiently(ctx, &q, true, min(c.deadlineOf(ctx), q.LateBound()))
	a.tellLine(ln, &q, got)
	c.mu.Lock()
	if overdue != nil {
		c.start(func() { ln.awaitGrant(overdue) })
	}
	if a.lease != nil || a.err != nil {
		c.mu.Unlock()
		return a.lease, a.err
	}
	a.ready = make(chan struct{}, 1)
	c.listen()
	c.mu.Unlock()
	return a.wait(ctx, ln, how)
}

// tellLine passes the response to a line's request to core.Line.
func (a *call) tellLine(ln *line, q *question, got response) {
	c := a.lock.c
	r := a.answer(q, got)
	now := c.clock.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	ln.replied(now, q, r, a.held, a.last)
}

// wait waits until the line has served the call, or ctx has ended.
func (a *call) wait(ctx context.Context, ln *line, how manner) (*Lease, error) {
	c := a.lock.c
	if !how.hasWaited {
		a.lock.noteWait(ctx)
	}
	select {
	case <-a.ready:
		return a.lease, a.err
	case <-ctx.Done():
	}
	c.mu.Lock()
	now := c.clock.now()
	held, last := ln.holder(now), ln.trouble(now)
	if held == nil && last == nil && ln.gate != nil { // its first request is still on its way
		held, last = ln.gate.held, ln.gate.err
	}
	move, left := ln.core.Leave(&a.waiter)
	if left {
		ln.apply(now, move)
	}
	c.mu.Unlock()
	switch {
	case left:
		return nil, a.lock.failure(ended(ctx), held, last)
	case a.err != nil:
		return nil, a.err
	}
	// The lock came in the same moment: pass it on.
	c.follow(func() { _ = a.lease.Release(ctx) })
	return nil, a.lock.failure(ended(ctx), nil, nil)
}

// failure returns the error of a call without a lock. cause is why the wait ended, or nil if an answer
// ended it. held and last come from the last request.
func (l *Lock) failure(cause error, held *HeldError, last error) error {
	switch {
	case last == errTicketGone:
		return &LostError{Name: l.name, Reason: last.Error()}
	case last != nil && cause != nil:
		return unavailable("acquire", l.name, fmt.Errorf("%w: %w", cause, last))
	case last != nil:
		return unavailable("acquire", l.name, last)
	case held != nil:
		h := *held
		if h.Err == nil {
			h.Err = cause
		}
		return &h
	}
	return unavailable("acquire", l.name, cause)
}

// open makes an empty line for a lock's key, or for one call of a sharer.
func (ln *line) open(l *Lock) {
	ln.lock, ln.id = l, l.keys[0]
	fresh := l.c.newMutexOwner
	if l.sharing.isSharer {
		ln.id = l.newOwner()
		fresh = func() string { return ln.id }
	}
	ln.core = core.NewLine(fresh, rand.Float64())
	ln.core.Of = ln
	l.c.lines[ln.id] = ln
}

func queueFull(n int) error {
	return fmt.Errorf("%w: %d wait already, see Config.MaxQueue", ErrQueueFull, n)
}

// full returns the error of a call for which the line has no place.
func full(held *HeldError, name string, n int) error {
	h := HeldError{Name: name}
	if held != nil {
		h = *held
	}
	h.Err = queueFull(n)
	return &h
}
