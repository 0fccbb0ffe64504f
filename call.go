package lockkeeper

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A call is one acquisition of one lock. The client's mutex guards it until it has its lease or its error.
type call struct {
	lock       *Lock
	mode       acquireMode
	background backgroundContext

	mutexLine *line // nil for a sharer
	joined    core.Instant
	waiter    core.Waiter
	ready     chan struct{}   // gets a value when lease or err is set; nil until the caller waits
	ctxDone   <-chan struct{} // of the caller's context; nil until the caller waits
	isTooLate bool            // the context had ended when the lock came

	lease *Lease
	err   error
	turn  Lease // lease points to it: one allocation for both
}

func (l *Lock) newCall(ctx context.Context, mode acquireMode) call {
	return call{lock: l, mode: mode, background: *l.c.tasks.withValuesOf(ctx)}
}

// A firstCall is a call with the line and the hold that the first call for a key needs, in one allocation.
type firstCall struct {
	call
	line line
	hold hold
}

// A waitingRoom is where a call waits inside its process. Its methods need the client's mutex.
type waitingRoom interface {
	// lastAnswer returns the holder of the lock, and why Redis has given no usable answer, as far as they are known.
	lastAnswer(now core.Instant) answer

	// leave removes a call that has neither its lease nor an error.
	leave(a *call, now core.Instant)
}

// waitInLine acquires a mutex. The call waits in the line that its process has for the key.
func (l *Lock) waitInLine(ctx context.Context, mode acquireMode) (*Lease, error) {
	c := l.c
	now := c.clock.about()
	c.mu.Lock()
	ln := c.lines[l.keys[0]]
	var a *call
	switch {
	case c.closed:
		c.mu.Unlock()
		return nil, ErrClosed
	case ln == nil:
		first := &firstCall{call: l.newCall(ctx, mode)}
		a, ln = &first.call, &first.line
		ln.open(l, l.keys[0], c.newMutexOwner)
		ln.spare = &first.hold
	case ln.core.Len() >= c.cfg.MaxQueue:
		defer c.mu.Unlock()
		return nil, queueFullError(l.name, ln.holder(now), ln.core.Len())
	default:
		a = new(call)
		*a = l.newCall(ctx, mode)
	}
	a.waiter = core.Waiter{Call: a, Kind: l.kind}
	if ln.core.Join(now, &a.waiter).Ask {
		a.sendFirstRequest(ctx, ln, now)
	}
	a.mutexLine, a.joined = ln, now
	return a.awaitAndUnlock(ctx, mutexRoom{a})
}

// A mutexRoom is the line of a mutex as the waitingRoom of a call.
type mutexRoom struct{ *call }

func (r mutexRoom) lastAnswer(now core.Instant) answer {
	last := r.mutexLine.lastAnswer(now)
	if last.held == nil && r.mutexLine.heldUntil > r.joined { // the call has waited behind its own process, which is asking again
		last.held = &HeldError{Name: r.lock.name}
	}
	return last
}

func (r mutexRoom) leave(a *call, now core.Instant) {
	move, _ := r.mutexLine.core.Leave(&a.waiter)
	r.mutexLine.apply(now, move)
}

// sendFirstRequest sends the first request of a line in the caller's goroutine, which saves two switches between
// goroutines. The keeper sends the later ones. The client's mutex must be held, and is released meanwhile.
func (a *call) sendFirstRequest(ctx context.Context, ln *line, now core.Instant) {
	c := a.lock.c
	if c.transport.isSlowOrDown(a.lock.keys[0]) { // the caller must be able to leave before the answer
		ln.apply(now, core.Move{Ask: true})
		return
	}
	deadline := c.clock.deadlineOf(ctx)
	r := ln.nextRequest(now, true, deadline)
	c.mu.Unlock()
	got, overdue := r.sendPatiently(ctx, true, min(deadline, r.LateBound()))
	result := r.readResponse(got)
	isCancelled := ctx.Err() == context.Canceled
	now = c.clock.now()
	c.mu.Lock()
	ln.handleResult(now, &r, result)
	a.isTooLate = isCancelled
	if overdue != nil {
		c.tasks.start(func() { ln.awaitLateGrant(overdue) })
	}
}

// awaitAndUnlock waits until the call is served, or ctx has ended. The client's mutex must be held, and is released.
func (a *call) awaitAndUnlock(ctx context.Context, room waitingRoom) (*Lease, error) {
	c := a.lock.c
	if a.isServed() {
		c.mu.Unlock()
		return a.result(ctx)
	}
	a.ready, a.ctxDone = make(chan struct{}, 1), ctx.Done()
	if room.lastAnswer(c.clock.about()).err == nil { // otherwise the next answer shows whether there is a holder to wait for
		c.listen()
	}
	c.mu.Unlock()
	a.lock.noteWait(ctx)
	for lastChance := a.lastChance(ctx); ; lastChance = nil {
		select {
		case <-a.ready:
			return a.result(ctx)
		case <-a.ctxDone:
		case <-lastChance:
		}
		c.mu.Lock()
		if a.isServed() {
			c.mu.Unlock()
			return a.result(ctx)
		}
		now := c.clock.now()
		last := room.lastAnswer(now)
		leaves := a.hasGivenUp() || (last.held != nil && last.err == nil)
		if leaves {
			room.leave(a, now)
		}
		c.mu.Unlock()
		if leaves {
			return nil, a.errorAtEnd(ctx, room, last)
		}
	}
}

// errorAtEnd returns the error of a call that has left its line. If it has left before its deadline, it waits for that,
// and reports an outage that has begun meanwhile.
func (a *call) errorAtEnd(ctx context.Context, room waitingRoom, last answer) error {
	c := a.lock.c
	if !a.hasGivenUp() {
		<-a.ctxDone
		c.mu.Lock()
		last.err = room.lastAnswer(c.clock.now()).err
		c.mu.Unlock()
	}
	return acquireError(a.lock.name, ended(ctx), last.held, last.err)
}

// lastChance returns a channel that gets a value when a grant would be of no use any more, or nil.
func (a *call) lastChance(ctx context.Context) <-chan time.Time {
	if a.mode.reserve == 0 {
		return nil
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		return nil
	}
	left := time.Until(deadline)
	return time.After(left - min(a.mode.reserve, left/2))
}

func (a *call) isServed() bool { return a.lease != nil || a.err != nil }

// hasGivenUp reports whether the context of a waiting call has ended.
func (a *call) hasGivenUp() bool {
	select {
	case <-a.ctxDone:
		return true
	default:
		return false
	}
}

// result returns what a served call has got. A lease that has come too late is given back.
func (a *call) result(ctx context.Context) (*Lease, error) {
	if a.lease == nil || !a.isTooLate {
		return a.lease, a.err
	}
	a.lease.abandon(ctx, 0)
	var held *HeldError
	if a.lease.wasContended {
		held = &HeldError{Name: a.lock.name}
	}
	return nil, acquireError(a.lock.name, ended(ctx), held, nil)
}

func (a *call) waitingCall() *call { return a }

// accept begins the call's turn with a hold.
func (a *call) accept(h *hold, now core.Instant, wasContended bool) {
	c, l := a.lock.c, &a.turn
	*l = Lease{lock: a.lock, hold: h, isScoped: a.mode.isScoped, wasContended: wasContended, turn: h.core.Turns(), began: now}
	l.fence.Store(h.core.Fence())
	longest := a.lock.maxHold
	if a.mode.defersMaxHold {
		longest = 0
	}
	if h.turn == nil {
		h.core.Lease.Limit(now, longest)
		c.keeper.Hold(&h.core.Lease)
	} else {
		c.keeper.Limit(&h.core.Lease, now, longest)
	}
	h.turn, h.background = l, &a.background
	c.wakeKeeper(now)
	a.lease, a.isTooLate = l, a.hasGivenUp()
	a.wake()
}

func (a *call) reject(err error) {
	a.err = err
	a.wake()
}

// wake wakes the call's goroutine, if it waits.
func (a *call) wake() {
	if a.ready != nil {
		a.ready <- struct{}{} // never blocks: each call gets one value
	}
}
