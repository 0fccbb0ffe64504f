package lockkeeper

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// errReleased is Err of a lease that was released.
var errReleased = fmt.Errorf("%w: the lease was released", ErrNotHeld)

// Release gives the lock back. The work must have ended before, because the lease and its contexts end
// at once. Release blocks until the server has answered, and retries after failures, but not beyond the
// lease's deadline. Then the key expires within the margin, and the error matches ErrUnavailable.
// Cancelling ctx does not stop a release, since others wait for the lock; ctx only carries values.
//
// The error matches ErrLost if the lease was lost before. A second Release does
// nothing; it returns nil, or the loss.
//
// If other calls of this client wait for the lock, the next one has it when Release returns, without the
// server. From time to time, and when other processes wait, the lock goes back to the server instead.
//
// The lease of All releases each of its locks, and joins the errors.
func (l *Lease) Release(ctx context.Context) error {
	if l.parts != nil {
		return l.releaseParts(ctx)
	}
	trace := l.lock.c.cfg.Trace
	if trace == nil || trace.Release == nil {
		_, err := l.release(ctx)
		return err
	}
	start := time.Now()
	passed, err := l.release(ctx)
	trace.Release(ReleaseTrace{Context: ctx, Lease: l, Passed: passed, Took: time.Since(start), Err: err})
	return err
}

func (l *Lease) release(ctx context.Context) (passed bool, err error) {
	c := l.lock.c
	now := c.clock.now()
	if err = l.errAt(now); err == nil {
		err = l.finish(errReleased)
	}
	h := l.hold
	c.mu.Lock()
	if isFirst := !l.released; !isFirst || !l.markReleasedLocked() { // else a reentrant call still uses the lock
		c.mu.Unlock()
		if errors.Is(err, ErrLost) {
			return false, err
		}
		return isFirst, nil
	}
	if l.outer != nil && errors.Is(err, ErrLost) { // by its own WithMaxHold, while the lock may still be held
		defer func(lost error) { err = lost }(err)
	}
	c.pending++ // Close waits for it
	defer c.done()
	if end := h.core.Lease.End(); end != core.NotEnded && end != core.Withdrawn {
		late := err == errReleased // it has ended in the meantime
		if late {
			err = l.lostError(end)
			l.err = err
		}
		// The lease ends before the key does: free the key for others if it is still there.
		c.undoLocked(h.lock, h.core.Owner, h.core.Loose, h.core.Used())
		c.mu.Unlock()
		if late {
			l.traceLoss(err)
		}
		return false, err
	}
	if h.line == nil || c.closed {
		c.keeper.Drop(&h.core.Lease)
		c.mu.Unlock()
		return false, h.giveBack(ctx, l, now, nil)
	}
	ln := h.line
	next, again := ln.core.Done(now)
	if next != nil {
		c.give(h, next.Call.(*call), now)
		c.mu.Unlock()
		return true, nil
	}
	c.keeper.Drop(&h.core.Lease)
	var q *question
	if again {
		asked := ln.question(now, false, h.core.Lease.Until())
		q = &asked
	}
	c.mu.Unlock()
	return false, h.giveBack(ctx, l, now, q)
}

// giveBack carries out the steps that core.Release decides. The first request may carry a question, the
// acquire request for the next turn of this process.
func (h *hold) giveBack(ctx context.Context, l *Lease, now core.Instant, q *question) error {
	c := h.lock.c
	defer h.undoUnanswered()
	until := h.core.Lease.Until()
	machine := core.NewRelease(until)
	step := machine.Start(now)
	var last error
	for first := true; ; first = false {
		switch step.Do {
		case core.Send:
			if !first {
				q = nil
			}
			deleted, err := h.send(ctx, q, c.link.stretchBound(c.clock.about(), step.Until, until), first, l)
			if err == nil {
				step = machine.Done(deleted)
				continue
			}
			last = err
			var reply *ReplyError
			if errors.As(err, &reply) && core.Classify(reply.Code, reply.Message) == core.Refused {
				return unavailable("release", l.lock.name, err)
			}
			step = machine.Failed(c.clock.now(), noEffect(err))
		case core.Sleep:
			_ = c.clock.sleep(context.Background(), step.Until) // bounded by the belief
			step = machine.Resume(c.clock.now())
		case core.Freed:
			h.releaseOnSuccessor()
			return nil
		case core.NotOur:
			return l.markTaken()
		default:
			c.mu.Lock()
			if h.turn.lock.maxHold > 0 { // the key may outlive such a lease by most of its TTL
				c.undoLocked(h.lock, h.core.Owner, core.Loose{}, h.core.Used())
			}
			c.mu.Unlock()
			return unavailable("release", l.lock.name, last)
		}
	}
}

// send sends one release after the turn of l. The line handles the result of the first.
func (h *hold) send(ctx context.Context, q *question, bound core.Instant, first bool, l *Lease) (deleted bool, err error) {
	c := h.lock.c
	used := h.core.Used()
	if c.clock.about().Sub(l.began) > c.cfg.FenceTTL/2 { // the counter may be gone, and the server's clock set back
		used = max(used, uint64(l.Fence()))
	}
	args := []string{h.core.Owner, digits(used), "", "", "", "", "", ""}
	n := 2
	if q != nil {
		bound = min(bound, q.Bound)
		copy(args[2:], []string{q.Owner, q.lock.ttl, q.lock.label, strconv.FormatInt(q.notAfter, 10), q.lock.placeOf(q.hears, true)})
		if n = 7; q.Since != 0 {
			args[7], n = strconv.FormatInt(q.Since, 10), 8
		}
	}
	reply, err := h.lock.scripts.release.run(ctx, bound, h.lock.scriptKeys(), args[:n])
	now := c.clock.now()
	var r core.Reply
	var held *HeldError
	v, _ := reply.([]any)
	rerr := err
	switch {
	case err != nil:
		r = troubled(err)
	case q != nil && len(v) > 1: // released, and the process waits again or has the lock again
		deleted = true
		r, held, rerr = q.read(reply)
	default:
		r.Answer = core.Late // no place was made
		if deleted, _, err = readRelease(reply); err != nil {
			r.Answer = core.NoAnswer
		}
	}
	if first && h.line != nil {
		c.mu.Lock()
		if err != nil {
			c.giving[h.core.Owner] = struct{}{}
		}
		h.line.released(now, h, q, r, held, rerr)
		c.mu.Unlock()
	}
	return deleted, err
}

// released handles the result of the first request that released a hold.
func (ln *line) released(now core.Instant, h *hold, q *question, r core.Reply, held *HeldError, err error) {
	var asked core.Question
	if q != nil {
		asked = q.Question
	}
	move := ln.core.Released(now, h.core.Owner, asked, r)
	ln.remember(asked.Owner, held, err)
	ln.apply(now, move)
}

// undoUnanswered ends a release. Requests of the owner without an answer may still run later, and are undone.
func (h *hold) undoUnanswered() {
	c := h.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.giving, h.core.Owner)
	if h.core.Loose.Count > 0 {
		c.undoLocked(h.lock, h.core.Owner, h.core.Loose, h.core.Used())
	}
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

// An undoing is an undo in progress.
type undoing struct {
	lock     *Lock
	owner    string
	used     string        // the last fence that the owner has used, if the server can't know it
	machine  core.Undo     // guarded by the client's mutex
	answered chan struct{} // a request that it waits for has been answered
}

// undo gives back, in the background, the lock or the place that an owner may have.
func (c *Client) undo(l *Lock, owner string, loose core.Loose) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.undoLocked(l, owner, loose, 0)
}

// undoLocked is undo with the client's mutex held. used is the last fence that the owner has used, or 0.
func (c *Client) undoLocked(l *Lock, owner string, loose core.Loose, used uint64) {
	u := &undoing{
		lock: l, owner: owner, used: digits(used), answered: make(chan struct{}, 1),
		machine: core.NewUndo(c.clock.now(), loose, l.kind.Terms.TTL),
	}
	if c.followLocked(func() { c.drive(u) }) && loose.Count > 0 {
		c.undos[owner] = u
	}
}

// answered handles an answer to a question whose owner is not in use any more. c.mu must be held.
func (c *Client) answered(l *Lock, owner string, r core.Reply) {
	u := c.undos[owner]
	switch {
	case r.Answer == core.NoAnswer:
	case u != nil:
		u.machine.Answered()
		select {
		case u.answered <- struct{}{}:
		default:
		}
	case (r.Answer == core.Granted || r.Answer == core.Held) && !c.isGiving(owner):
		// The undo ran first: the owner may have the lock, or a place in the line, since then.
		c.undoLocked(l, owner, core.Loose{}, r.Grant.Last)
	}
}

// isGiving reports whether a release of the owner is being retried. No undo may run beside it, or the
// release would find the lock gone.
func (c *Client) isGiving(owner string) bool {
	_, giving := c.giving[owner]
	return giving
}

// drive carries out the steps that core.Undo decides.
func (c *Client) drive(u *undoing) {
	defer c.forget(u)
	step := c.step(u, u.machine.Start)
	for step.Do == core.Send || step.Do == core.Sleep {
		if step.Do == core.Send {
			step = c.undoOnce(u, step.Until)
			continue
		}
		timer := time.NewTimer(c.clock.until(step.Until))
		select {
		case <-timer.C:
		case <-u.answered:
		case <-c.ctx.Done():
			timer.Stop()
			return // closed; the TTL frees the lock
		}
		timer.Stop()
		step = c.step(u, u.machine.Resume)
	}
}

func (c *Client) step(u *undoing, next func(core.Instant) core.GiveBack) core.GiveBack {
	c.mu.Lock()
	defer c.mu.Unlock()
	return next(c.clock.now())
}

func (c *Client) forget(u *undoing) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.undos[u.owner] == u {
		delete(c.undos, u.owner)
	}
}

func (c *Client) undoOnce(u *undoing, bound core.Instant) core.GiveBack {
	sent := c.clock.now()
	bound = c.link.stretchBound(sent, bound, sent.Add(u.lock.kind.Terms.TTL))
	deleted, server, err := u.lock.giveUp(c.ctx, u.owner, u.used, bound)
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock.now()
	if c.closed {
		u.machine.Hurry()
	}
	if err != nil {
		return u.machine.Failed(now)
	}
	c.sample(sent, server)
	return u.machine.Done(now, deleted, server)
}

// giveUp gives up whatever an owner has: the lock or a place in the line. If it was
// not the lock, it returns the server's time.
func (l *Lock) giveUp(ctx context.Context, owner, used string, bound core.Instant) (deleted bool, server int64, err error) {
	reply, err := l.c.run(ctx, l.scripts.release.one, bound, l.scriptKeys(), []string{owner, used})
	if err != nil {
		return false, 0, err
	}
	if v, _ := reply.([]any); len(v) == 2 && v[1] == "shared" { // the sharers behind this writer may enter now
		l.c.mu.Lock()
		defer l.c.mu.Unlock()
		l.c.serveLineLocked(l.keys[0])
	}
	return readRelease(reply)
}

// readRelease reads a reply of release.lua about the lock alone.
func readRelease(reply any) (deleted bool, server int64, err error) {
	switch v := reply.(type) {
	case int64:
		return v == 1, 0, nil
	case []any:
		if len(v) == 1 || (len(v) == 2 && v[1] == "shared") {
			return false, number(v[0]), nil
		}
	}
	return false, 0, unexpected(reply)
}

// digits returns a fence as the scripts take it, or "" for none.
func digits(fence uint64) string {
	if fence == 0 {
		return ""
	}
	return Fence(fence).String()
}
