package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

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
		return releaseParts(ctx, l.parts)
	}
	r := l.beginRelease()
	return r.finish(ctx)
}

// A release is one call of Lease.Release. beginRelease does what the process can do alone, and finish sends what
// is left to the server.
type release struct {
	lease       *Lease
	began       core.Instant
	isTraced    bool
	needsServer bool
	isPassed    bool  // another call of this process uses the lock
	err         error // the result, if it is known without the server

	next          acquireRequest // for the next turn of this process, sent with the first request; no Owner if there is none
	firstResponse *response      // if the first request was sent for several releases together
}

// beginRelease ends the lease, and passes the lock to the next call of this process if it may.
func (l *Lease) beginRelease() release {
	c, h := l.lock.c, l.hold
	now := c.clock.now()
	r := release{lease: l, began: now}
	why := l.errAt(now)
	if why == nil {
		why = l.finish(errReleased)
	}
	if errors.Is(why, ErrLost) {
		r.err = why // for an inner lease, the lock may still be held
	}
	c.mu.Lock()
	r.isTraced = l.granted
	isFirst := !l.released
	switch end := h.core.Lease.End(); {
	case !isFirst || !l.markReleasedLocked(): // a reentrant call may still use the lock
		r.isPassed = isFirst && r.err == nil
	case end != core.NotEnded && end != core.Withdrawn:
		// The lease ends before the key does: free the key for others if it is still there.
		c.undoLocked(h.lock, h.core.Owner, h.core.Loose, h.core.Used())
		r.err = why
		if why == errReleased { // it has ended in the meantime
			r.err = l.lostError(end)
			l.err = r.err
			defer l.traceLoss(r.err)
		}
	default:
		r.endTurnLocked()
	}
	c.mu.Unlock()
	return r
}

// endTurnLocked gives the hold to the next call of this process, or prepares its release on the server.
func (r *release) endTurnLocked() {
	c, h := r.lease.lock.c, r.lease.hold
	var next *core.Waiter
	var waitsAgain bool
	if h.line != nil && !c.closed {
		next, waitsAgain = h.line.core.Done(r.began)
	}
	if next != nil {
		next.Call.(lineWaiter).accept(h, r.began, true)
		r.isPassed = true
		return
	}
	c.keeper.Drop(&h.core.Lease)
	if waitsAgain {
		h.line.heldUntil = r.began
		r.next = h.line.nextRequest(r.began, false, h.core.Lease.Until())
	}
	r.needsServer = true
	c.tasks.beginWork()
}

// finish releases the lock on the server if that is needed, and returns the result of Release.
func (r *release) finish(ctx context.Context) error {
	c := r.lease.lock.c
	err := r.err
	if r.needsServer {
		defer c.tasks.endWork()
		err = cmp.Or(r.err, r.send(ctx))
	}
	if r.isTraced && c.cfg.Trace.Release != nil {
		c.cfg.Trace.Release(ReleaseTrace{Context: ctx, Lease: r.lease, Passed: r.isPassed, Took: c.clock.now().Sub(r.began), Err: err})
	}
	return err
}

// send carries out the steps that core.Release decides.
func (r *release) send(ctx context.Context) error {
	l, h, c := r.lease, r.lease.hold, r.lease.lock.c
	defer h.undoUnanswered()
	until := h.core.Lease.Until()
	machine := core.NewRelease(until)
	step := machine.Start(r.began)
	var last error
	for isFirst := true; ; isFirst = false {
		switch step.Do {
		case core.Send:
			deleted, err := r.sendOnce(ctx, c.transport.link.stretchBound(c.clock.about(), step.Until, until), isFirst)
			if err == nil {
				step = machine.Done(deleted)
				continue
			}
			last = err
			if classifyError(err).Answer == core.Rejected {
				return unavailable("release", l.lock.name, err)
			}
			step = machine.Failed(c.clock.now(), noEffect(err))
		case core.Sleep:
			_ = c.clock.sleep(context.Background(), step.Until) // not beyond the end of the lease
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
			return &UnavailableError{Op: "release", Name: l.lock.name, Err: last}
		}
	}
}

// usedFence returns the last fence that the hold has used if the server can't know it, or 0.
func (r *release) usedFence() uint64 {
	l, c := r.lease, r.lease.lock.c
	used := l.hold.core.Used()
	if c.clock.about().Sub(l.began) > c.cfg.FenceTTL/2 { // the counter may be gone, and the server's clock set back
		used = max(used, uint64(l.Fence()))
	}
	return used
}

// sendOnce sends one request. The first one also asks for the next turn, and the line handles its result.
func (r *release) sendOnce(ctx context.Context, bound core.Instant, isFirst bool) (deleted bool, err error) {
	h, c, next := r.lease.hold, r.lease.lock.c, &r.next
	waitsAgain := isFirst && next.Owner != ""
	var got response
	if isFirst && r.firstResponse != nil {
		got = *r.firstResponse
	} else {
		args := append(make([]string, 0, 8), h.core.Owner, digits(r.usedFence()))
		if waitsAgain {
			bound = min(bound, next.Bound)
			args = append(args, next.Owner, next.lock.ttl, next.lock.label, strconv.FormatInt(next.notAfter, 10))
			args = next.appendPlace(args, next.lock.place.formerHolder)
		}
		got.reply, got.err = h.lock.scripts.release.run(ctx, bound, h.lock.scriptKeys(), args)
	}
	now := c.clock.now()
	var result acquireResult
	switch v, _ := got.reply.([]any); {
	case got.err != nil:
		result, err = next.readResponse(got), got.err
	case waitsAgain && len(v) > 1: // released, and the process waits again or has the lock again
		result, deleted = next.readResponse(got), true
	default:
		result.Answer = core.Late // no place was made
		deleted, _, err = readRelease(got.reply, nil)
		if err != nil {
			result.Answer = core.NoAnswer
		}
	}
	if isFirst && h.line != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		if err != nil {
			c.releasing[h.id()] = struct{}{}
		}
		h.line.applyAnswer(now, h.line.core.Released(now, h.core.Owner, next.Request, result.Reply), next, result)
	}
	return deleted, err
}

// undoUnanswered ends a release. Requests of the owner without an answer may still run later, and are undone.
func (h *hold) undoUnanswered() {
	c := h.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.releasing, h.id())
	if h.core.Loose.Count > 0 {
		c.undoLocked(h.lock, h.core.Owner, h.core.Loose, h.core.Used())
	}
}
