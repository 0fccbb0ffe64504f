package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/logging"
	"github.com/lockkeeper/lockkeeper/internal/redis/transport"
)

// This file releases a lock. When allowed, the hold is handed directly to the next local waiter. Otherwise the lock is
// released in Redis, and the same request can rejoin the wait queue.
//
// If Redis doesn't respond in time, the release becomes a pendingRelease, which an undo retries in the background
// (undo.go).

// Release releases the lock. Finish the work first, because the lease ends and its contexts are canceled immediately.
// If the lease was already lost, the error matches [ErrLost]. Calling Release again does nothing, and returns nil or
// that loss.
//
// Release waits for Redis to respond, and retries until ctx is done or the lease expires, for at most 9 s. It then
// returns an error that matches [ErrUnavailable]. Retries continue in the background, unless Redis rejected the
// release or the Redis client is closed.
//
// A canceled context does not prevent the release, because others may be waiting. Release still gets 1.5 s from the
// start of the call for two requests. Cancellation does not interrupt an in-flight request, which times out after
// 1 s.
//
// If other calls on the same client are waiting, the next one receives the lock before Release returns, without a
// round trip. Periodically, and when other processes are waiting, the lock is released in Redis instead.
//
// For a multi-lock, Release releases every lock and joins the errors.
func (l *Lease) Release(ctx context.Context) error {
	if l.parts != nil {
		return releaseParts(ctx, l.parts)
	}

	r := l.beginRelease(ctx, directHooks)
	return r.finish(ctx)
}

// releaseForHolders releases leases whose holders have not done so. A holder's own Release still reports a loss, and
// calls Trace.Release.
func releaseForHolders(ctx context.Context, leases ...*Lease) {
	releases := make([]release, len(leases))
	for i, lease := range leases { // begin them together, so that their time limits don't add up
		releases[i] = lease.beginRelease(ctx, queuedHooks)
		releases[i].isTraced = false
	}

	_ = forEach(releases, func(_ int, r release) error { return r.finish(ctx) }) // a failed release continues in the background
}

// A release is the state of one Lease.Release call. beginRelease does the local work, and finish contacts Redis.
type release struct {
	lease       *Lease
	began       core.Instant
	hooks       hookMode
	isTraced    bool
	needsServer bool
	isPassed    bool  // another call of this process uses the lock
	err         error // the result, if it is known without the server

	used uint64         // core.Hold.Used when the turn ended; a late reply to RaiseFence may still change the hold
	next acquireRequest // reacquires the lock for local waiters; its Owner is "" if there are none

	wasCombined bool  // the first request was part of one request for all locks of All
	combinedErr error // the error of that request; nil means that it has deleted the lock
}

// beginRelease ends the lease, and hands the lock off to the next local waiter if allowed.
func (l *Lease) beginRelease(ctx context.Context, hooks hookMode) release {
	c := l.lock.c
	h := l.hold
	now := c.clock.Now()
	r := release{lease: l, began: now, hooks: hooks}
	why := l.errAt(now, hooks) // an earlier cause takes precedence over this release
	if why == nil {
		why = l.finish(errReleased, hooks)
	}

	if why != errReleased && errors.Is(why, ErrLost) { // errors.Is is slow enough to show in the profile of a free lock
		r.err = why // for an inner lease, the lock may still be held
	}

	c.mu.Lock()
	r.isTraced = l.isGrantTraced
	isFirst := !l.released
	if isFirst && c.closed {
		c.shutdown.WorkStopped(now)
	}

	switch end := h.core.Lease.End(); {
	case !isFirst || !l.markReleasedLocked(): // a reentrant call may still use the lock
		r.isPassed = isFirst && r.err == nil
	case end != core.NotEnded && end != core.Untracked:
		// The lease ends before the key does: free the key for others if it is still there.
		if end == core.MaxHoldReached { // after a hold limit, the key may have most of its TTL left
			h.startPendingReleaseLocked(ctx, h.core.Unanswered)
		} else {
			c.startUndoLocked(h.newUndoLocked(ctx, h.core.Unanswered))
		}

		r.err = why
		if why == errReleased { // it has ended in the meantime
			r.err = l.lostError(end)
			l.err = r.err
			if !l.isUnconfirmed {
				c.logLoss(l, r.err)
				defer l.traceLoss(r.err, hooks) // runs after the mutex is unlocked
			}
		}
	default:
		r.endTurnLocked()
	}
	c.mu.Unlock()
	return r
}

// endTurnLocked hands the hold off to the next local waiter, or prepares to release it in Redis.
func (r *release) endTurnLocked() {
	c := r.lease.lock.c
	h := r.lease.hold
	var next *core.Waiter
	var waitsAgain bool
	if h.waitQueue != nil && !c.closed {
		next, waitsAgain = h.waitQueue.core.EndTurn(r.began)
	}

	if next != nil {
		next.Call.(queueWaiter).accept(h, r.began, contended)
		r.isPassed = true
		return
	}

	c.watchdog.Untrack(&h.core.Lease)
	if h.waitQueue != nil {
		h.waitQueue.sent = r.began
	}

	if waitsAgain {
		h.waitQueue.heldUntil = r.began
		r.next = h.waitQueue.nextRequest(r.began, core.SentInBackground, h.core.Lease.Until())
	}

	r.used = h.core.Used()
	r.needsServer = true
	c.awaitingRelease[h] = struct{}{}
	c.tasks.BeginWork() // finish ends it
}

// finish releases the lock on the server if that is needed, and returns the result of Release.
func (r *release) finish(ctx context.Context) error {
	c := r.lease.lock.c
	err := r.err
	if r.needsServer {
		defer c.tasks.EndWork()

		err = cmp.Or(r.err, r.send(ctx))
	}

	if err != nil && r.hooks == directHooks && c.isClosed() { // Close may have returned, and the process may be about to exit
		logging.Flush(ctx, c.cfg.Logger)
	}

	if r.isTraced && c.cfg.Trace.Release != nil {
		c.cfg.Trace.Release(ReleaseTrace{Context: ctx, Lease: r.lease, Passed: r.isPassed, Took: c.clock.Now().Sub(r.began), Err: err})
	}

	return err
}

// newMachine returns the release's state machine. The release may continue until graceEnd even if ctx is done.
func (r *release) newMachine(ctx context.Context) (machine core.Release, graceEnd core.Instant) {
	h := r.lease.hold
	c := r.lease.lock.c
	began := r.began
	if answered := c.health.LastReply(); answered > began && c.health.Failure(h.lock.key()) == nil {
		began = answered // while Redis responds, don't count time queued behind other releases of All or Close
	}

	graceEnd = began.Add(core.ReleaseGrace + c.health.Slowness())
	callerWaitsUntil := max(graceEnd, c.clock.DeadlineOf(ctx))
	machine = core.NewRelease(min(h.core.Lease.Until(), began.Add(core.MaxRetry), callerWaitsUntil))
	if ctx.Err() != nil {
		machine.Hurry(graceEnd)
	}

	return machine, graceEnd
}

// send executes the steps of core.Release.
func (r *release) send(ctx context.Context) error {
	l := r.lease
	h := l.hold
	c := l.lock.c
	defer h.undoUnanswered(ctx)

	machine, graceEnd := r.newMachine(ctx)
	now := c.clock.NowOrEarlier()
	step := machine.Start(now)
	var last error
	for isFirst := true; ; isFirst = false {
		switch step.Do {
		case core.Send:
			deleted, err := r.sendOnce(ctx, c.health.StretchDeadline(now, step.Until, machine.Until()), isFirst)
			if err == nil {
				step = machine.Done(deleted)
				continue
			}

			if classifyError(err).Status == core.Rejected {
				c.mu.Lock()
				c.logUnreleasedLocked(l.lock, err)
				c.mu.Unlock()
				return unavailable("release", l.lock.name, err)
			}

			if last == nil || !transport.IsCutOff(err) { // an earlier error is more informative than an interrupted request
				last = err
			}

			step = machine.Failed(c.clock.Now(), noEffect(err))
		case core.Sleep:
			if c.clock.SleepUntil(ctx, step.Until) != nil {
				machine.Hurry(graceEnd)
			}

			now = c.clock.Now()
			step = machine.Resume(now)
		case core.Freed:
			h.checkRelease(ctx)
			return nil
		case core.NotHeld:
			return l.changeEndToLoss(r.hooks)
		default: // core.GiveUp
			r.continueInBackground(ctx, last)
			return &UnavailableError{Op: "release", Name: l.lock.name, Err: last}
		}
	}
}

// continueInBackground leaves the release to an undo.
func (r *release) continueInBackground(ctx context.Context, cause error) {
	h := r.lease.hold
	c := r.lease.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.tasks.IsStopped() {
		c.logUnreleasedLocked(h.lock, cause)
		return
	}

	p := h.startPendingReleaseLocked(ctx, core.Unanswered{})
	p.lastErr = cause
	p.usedFence = max(p.usedFence, r.usedFence())
	p.promisedUntil = min(h.core.Lease.Until(), r.began.Add(core.MaxRetry))
	if c.closed { // don't delay the shutdown for a key that has expired
		p.machine.ExpiresBy(r.began.Add(h.core.Lease.KeyLife(r.began)))
	}
}

// usedFence returns the last fencing token that this process used, or 0 if Redis already knows it. Redis doesn't see the
// tokens used by in-process handoffs.
func (r *release) usedFence() uint64 {
	l := r.lease
	c := l.lock.c
	used := r.used
	if c.clock.NowOrEarlier().Sub(l.began) > c.cfg.FenceTTL/2 { // the counter may be gone, and the server's clock set back
		used = max(used, uint64(l.Fence()))
	}

	return used
}

// sendOnce sends one request. The first also tries to reacquire the lock for local waiters, and passes that result to
// the wait queue.
func (r *release) sendOnce(ctx context.Context, deadline core.Instant, isFirst bool) (deleted bool, err error) {
	h := r.lease.hold
	c := r.lease.lock.c
	next := &r.next
	waitsAgain := isFirst && next.Owner != ""
	var got response
	isSent := isFirst && r.wasCombined
	if isSent {
		got.err = r.combinedErr
	} else {
		request := lockproto.Release{Keys: &h.lock.keys, Owner: h.core.Owner, UsedFence: r.usedFence()}
		isLongHold := r.began.Sub(r.lease.began) > lockproto.CounterRewriteInterval // a restored snapshot may have an old counter
		if (!isFirst || isLongHold) && !h.lock.sharing.isSharer {                   // Redis may have restarted, see newUndoLocked
			request.UsedFence = max(request.UsedFence, uint64(r.lease.Fence()))
		}

		if waitsAgain {
			deadline = min(deadline, next.Deadline)
			request.Next = next.describe(next.lock.ttl, next.lock.queueTerms.formerHolder)
		}

		got.reply, got.err = h.lock.sendRelease(ctx, deadline, request)
	}

	now := c.clock.Now()
	result := acquireResult{Status: core.Late} // the request didn't rejoin the wait queue
	switch {
	case got.err != nil:
		result = next.readResponse(got)
		err = got.err
		if result.Status == core.NoAnswer && deadline.Sub(r.began) < c.health.FailureTimeout() {
			result.err = transport.CutOff(result.err) // the lease ended before Redis could respond, so waiters must not report an outage
		}

	case isSent: // the combined request of All has succeeded
		deleted = true
	case waitsAgain && lockproto.AnswersNext(got.reply): // the process has rejoined the queue or reacquired the lock
		result = next.readResponse(got)
		deleted = true
	default:
		var reply lockproto.ReleaseReply
		reply, err = lockproto.ReadRelease(got.reply)
		deleted = reply.IsReleased
		if err != nil {
			result.Status = core.NoAnswer
		}
	}

	if isFirst && h.waitQueue != nil {
		c.mu.Lock()
		defer c.mu.Unlock()

		if err != nil {
			c.releasing[h.id()] = struct{}{} // see isReleasing; undoUnanswered removes it
		}

		action := h.waitQueue.core.Released(now, h.core.Owner, next.Request, result.Reply)
		h.waitQueue.applyReply(now, action, next, result)
	}

	return deleted, err
}

// sendRelease sends a release of this lock, in a batch if that is faster.
func (l *Lock) sendRelease(ctx context.Context, deadline core.Instant, r lockproto.Release) (any, error) {
	request := r.Encode(l.c.scripts)
	return l.batchers.release.Run(ctx, deadline, request.Keys, request.Args)
}

// undoUnanswered completes a release by undoing the owner's unanswered requests, which may still run.
func (h *hold) undoUnanswered(ctx context.Context) {
	c := h.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	delete(c.releasing, h.id())
	delete(c.awaitingRelease, h)
	if h.core.Unanswered.Count > 0 {
		c.undoLocked(ctx, h.lock, h.core.Owner, h.core.Unanswered, h.core.Used())
	}
}

// maxAbandonWait is how long a call waits for the release of a lease that it does not return.
const maxAbandonWait = 100 * time.Millisecond

// abandon releases a lease that won't be returned to its caller. The release runs in the background, and abandon waits
// for it briefly, with until as the deadline.
func (l *Lease) abandon(ctx context.Context, until core.Instant) {
	c := l.lock.c
	key := l.lock.key()
	until = min(until, c.clock.Now().Add(maxAbandonWait))
	c.startCleanup([]string{key}, func() { l.lock.source.rollBack(ctx, l) })
	c.barriers.await(ctx, c.clock, key, until)
}

// A pendingRelease is an undo for a lock that is known to be held. Try does not mistake it for another holder.
// The client's mutex guards it.
type pendingRelease struct {
	*undo
	promisedUntil core.Instant // when the caller would have stopped waiting, had its context not been done first
}

// startPendingReleaseLocked releases a hold in the background. c.mu must be held.
func (h *hold) startPendingReleaseLocked(ctx context.Context, unanswered core.Unanswered) *pendingRelease {
	c := h.lock.c
	key := h.lock.key()
	p := &pendingRelease{undo: h.newUndoLocked(ctx, unanswered)}
	p.atEnd = func() { removeFromList(c.pendingReleases, key, p) }
	c.pendingReleases[key] = append(c.pendingReleases[key], p)
	c.startUndoLocked(p.undo)
	return p
}

// releasesPromisedUntil returns the latest promisedUntil of the pending releases.
func (c *Client) releasesPromisedUntil() (until core.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, ofKey := range c.pendingReleases {
		for _, p := range ofKey {
			until = max(until, p.promisedUntil)
		}
	}

	return until
}

// resendPendingReleases sends the pending releases of a lock now, and makes Try wait for them. It reports whether there are any.
func (c *Client) resendPendingReleases(key string, now core.Instant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, p := range c.pendingReleases[key] {
		p.endBarrier() // wakes an earlier Try that waits for this release
		p.endBarrier = c.barriers.begin(key, now).end
		if p.request.task.IsWaiting() {
			p.schedule(0) // due immediately
		}
	}

	return len(c.pendingReleases[key]) > 0
}

// newUndoLocked returns an undo that releases the hold in the background.
func (h *hold) newUndoLocked(ctx context.Context, unanswered core.Unanswered) *undo {
	if h.marginTimer != nil {
		h.marginTimer.Stop()
		delete(h.lock.c.pastMaxHold, h)
	}

	delete(h.lock.c.awaitingRelease, h)
	used := h.core.Used()
	if !h.lock.sharing.isSharer { // if Redis has lost the lock, the token shows its waiters that the holder has finished
		used = max(used, h.core.Fence())
	}

	u := newUndo(ctx, h.lock, h.core.Owner, unanswered, used)
	u.ttl = max(u.ttl, h.core.Lease.KeyLife(h.lock.c.clock.Now()))
	u.send = func(ctx context.Context, deadline core.Instant) (lockproto.ReleaseReply, error) {
		reply, err := u.sendRelease(ctx, deadline)
		if reply.IsReleased {
			h.checkRelease(ctx)
		}

		return reply, err
	}
	return u
}
