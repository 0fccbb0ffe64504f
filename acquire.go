package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/tasks"
	"github.com/lockkeeper/lockkeeper/internal/redis/transport"
)

// This file implements Try, Acquire and Do. Try sends its request directly, while Acquire and Do join the process's wait
// queue for the lock (wait_queue.go).
//
// The timeline in internal/lock/core/doc.go introduces the terms of the lock's code, such as owner, hold and turn.

// Try acquires the lock if it is free, in one round trip and without waiting. If the lock is held, the error matches
// [ErrHeld] and identifies the holder. If Redis is unavailable, the error matches [ErrUnavailable], and any lock that
// the request acquired is released in the background.
//
// The lease is renewed until it is released, so defer [Lease.Release]: otherwise a recovered panic holds the lock
// forever. Run the work under the context from [Lease.Bind], so that it stops if the lease is lost. [Lock.TryDo]
// does both for you.
//
// Try blocks for at most 3 s. On a slow link, waiting for replicas can add up to 6 s. The deadline of ctx limits
// both, but canceling ctx does not interrupt an in-flight request. If Redis does not respond within 500 ms, Try
// retries in case of a failover, unless 2,000 calls are already retrying.
//
// If the TTL minus the safety margin is below 3 s, Try gives up after that time, because a later grant would
// be useless.
func (l *Lock) Try(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, acquireMode{until: core.Never})
}

// Acquire blocks until it acquires the lock. It keeps waiting while the lock is held or Redis is unreachable. The
// context limits only the wait, not the lease. As with [Lock.Try], defer [Lease.Release] and run the work under the
// context from [Lease.Bind].
//
// Waiters are served in arrival order; see "Waiting" in the package documentation. If the wait queue is full, the
// error matches both [ErrQueueFull] and [ErrHeld].
//
// If the wait times out or is canceled, the error matches ctx.Err(), or [context.DeadlineExceeded] for [WithMaxWait].
// It also matches ErrHeld, or [ErrUnavailable] if Redis was unavailable at that point. Permanent errors, such as a
// missing ACL permission, are returned immediately.
//
// Acquire returns as soon as ctx is done, except that it waits up to 500 ms for its first request. A lock granted
// after cancellation is released. An abandoned wait does not cause a later Try on the same client to fail.
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, acquireMode{waits: true, until: core.Never})
}

// An acquireMode says how one call acquires a lock.
type acquireMode struct {
	waits            bool         // Acquire or Do, not Try
	isReleasedByCall bool         // the call releases the lease itself, even during Close
	defersMaxHold    bool         // the hold limit doesn't start counting until Lease.startMaxHold
	needsConfirming  bool         // the caller gets the lease only after Lease.confirm
	until            core.Instant // the deadline for Try, and for any call's replica confirmation

	// reserve is the time that the call needs after its grant. It leaves the queue that long before its deadline.
	// Otherwise, under overload, each grant would go to the oldest call, which has no time left to use it.
	reserve time.Duration
}

// An obtainFunc acquires a lease. Each kind of lock has its own, and options such as Reentrant wrap it.
type obtainFunc func(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error)

// acquire runs the steps that all kinds of lock share, and calls l.obtain for those of this kind.
func (l *Lock) acquire(ctx context.Context, mode acquireMode) (*Lease, error) {
	if l.err != nil {
		return nil, l.err
	}

	if l.maxWait > 0 && mode.waits {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.maxWait)
		defer cancel()
	}

	if err := checkContext(ctx); err != nil {
		return nil, unavailable("acquire", l.name, err)
	}

	if !l.c.tasks.BeginCall() {
		return nil, ErrClosed
	}

	defer l.c.tasks.EndWork()

	began := l.c.clock.NowOrEarlier()
	lease, err := l.obtain(ctx, l, mode)
	if err != nil {
		err = l.attributeToOutage(ctx, err, began)
		l.explainOwnHold(ctx, err)
	}

	if l.c.cfg.FailoverPause != 0 && (err == nil || errors.Is(err, ErrHeld)) {
		l.c.checkFailoverPause(ctx)
	}

	if l.c.cfg.Trace != nil && l.parts == nil { // All traces each of its locks
		l.traceAcquire(AcquireTrace{Context: ctx, Name: l.name, Wait: mode.waits, Took: l.c.clock.NowOrEarlier().Sub(began), Lease: lease, Err: err})
	}

	return lease, err
}

// attributeToOutage makes an error match ErrUnavailable if Redis has failed since the call began. Otherwise the caller
// would see only a context error, because the last request was too short to detect the failure.
func (l *Lock) attributeToOutage(ctx context.Context, err error, began core.Instant) error {
	if !transport.IsCutOff(err) || errors.Is(err, ErrUnavailable) {
		return err
	}

	locks := l.parts
	if locks == nil {
		locks = []*Lock{l}
	}

	for _, lock := range locks {
		if failure := l.c.health.FailureSince(lock.key(), began); failure != nil {
			cause := cmp.Or(contextError(ctx), context.DeadlineExceeded) // a request can notice the deadline before ctx does
			return acquireError(l.name, cause, nil, failure)
		}
	}

	return err
}

// obtainExclusive is the obtainFunc of a mutex.
func obtainExclusive(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error) {
	if mode.waits {
		return l.waitInQueue(ctx, mode)
	}

	return l.try(ctx, mode)
}

// maxRepeatingTries limits how many Try calls can retry concurrently. Any others fail after their first request.
const maxRepeatingTries = 2000

// try acquires a lock without waiting, by executing the steps of core.Try.
func (l *Lock) try(ctx context.Context, mode acquireMode) (*Lease, error) {
	c := l.c
	c.transport.PrepareStack()
	now := c.clock.NowOrEarlier()
	machine := core.NewTry(l.options.Terms, now, min(mode.until, c.clock.DeadlineOf(ctx)))
	// An earlier call on this client may still be releasing the lock. Wait for it, using up to half of the timeout.
	if c.barriers.await(ctx, c.clock, l.key(), now.Add(machine.Until().Sub(now)/2)) {
		now = c.clock.Now()
	}

	owner := l.newOwner()
	var overdue *asyncRequest  // the first request, while it continues beyond its deadline
	var hasResentReleases bool // Try has resent a release that an outage delayed
	for isFirst := true; ; isFirst = false {
		r := acquireRequest{lock: l, Owner: owner, Options: l.options, Sent: now, Deadline: machine.Deadline(now)}
		r.notAfter = c.transport.ServerTime(machine.Until())
		machine.Asked(r.notAfter)
		r.Deadline = c.health.StretchDeadline(now, r.Deadline, machine.Until())
		var got response
		switch {
		case isFirst:
			got, overdue = r.sendAndKeepOverdue(ctx, failIfHeld, machine.Until())
		case overdue != nil:
			got, overdue = r.sendWhileOverdue(ctx, overdue)
		default:
			got = r.send(ctx, failIfHeld)
		}

		result := r.readResponse(got)
		now = c.clock.Now()
		step, needsUndo := machine.Replied(now, r.Sent, result.Reply)
		mayAskAgain := step == core.Ask && contextError(ctx) == nil && !c.isClosed()
		if mayAskAgain && isFirst {
			mayAskAgain = c.repeatingTries.Add(1) <= maxRepeatingTries
			defer c.repeatingTries.Add(-1)
		}

		if mayAskAgain {
			continue
		}

		if result.Status == core.Held && !hasResentReleases && c.resendPendingReleases(l.key(), now) {
			c.barriers.await(ctx, c.clock, l.key(), now.Add(machine.Until().Sub(now)/2))
			now = c.clock.Now()
			hasResentReleases = true
			continue
		}

		if step == core.Obtained {
			return r.beginHold(ctx, mode, result.Grant, now, machine.Unanswered())
		}

		if needsUndo {
			l.source.undoAcquire(ctx, l, owner, machine.Unanswered())
		}

		if c.isClosed() {
			return nil, ErrClosed
		}

		return nil, acquireError(l.name, contextError(ctx), result.held, result.err)
	}
}

// beginHold creates the lease for a request that was granted without waiting. Later calls queue behind it, unless it is a
// sharer or the process already has a wait queue for the key. unanswered are the owner's outstanding requests.
func (r *acquireRequest) beginHold(ctx context.Context, mode acquireMode, grant core.Grant, now core.Instant, unanswered core.Unanswered) (*Lease, error) {
	l := r.lock
	c := l.c
	first := &firstCall{call: l.newCall(ctx, mode)}
	first.hold.core = core.NewHold(r.Owner, r.Options, r.Sent, grant)
	first.hold.core.Unanswered = unanswered
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		l.source.undoAcquire(ctx, l, r.Owner, unanswered)
		return nil, ErrClosed
	}

	defer c.mu.Unlock()

	if _, hasQueue := c.waitQueues[l.key()]; hasQueue || l.sharing.isSharer {
		first.hold.start(nil, l)
	} else {
		first.waitQueue.open(l, l.key(), c.newMutexOwner)
		first.waitQueue.core.StartHold(now, first.hold.core)
		first.waitQueue.isContended = true // for later calls, which wait behind this one; this call itself has not waited
		first.hold.start(&first.waitQueue, l)
	}

	first.accept(&first.hold, now, uncontended)
	return first.lease, nil
}

// waitInQueue acquires a mutex through the process's wait queue for its key.
func (l *Lock) waitInQueue(ctx context.Context, mode acquireMode) (*Lease, error) {
	c := l.c
	now := c.clock.NowOrEarlier()
	deadline := c.clock.DeadlineOf(ctx)
	c.mu.Lock()
	wq := c.waitQueues[l.key()]
	var a *call
	switch {
	case c.closed:
		c.mu.Unlock()
		return nil, ErrClosed
	case wq == nil:
		first := &firstCall{call: l.newCall(ctx, mode)}
		a = &first.call
		wq = &first.waitQueue
		wq.open(l, l.key(), c.newMutexOwner)
		wq.firstHold = &first.hold
	case wq.core.Len() >= c.cfg.MaxQueue:
		defer c.mu.Unlock()

		return nil, queueFullError(l.name, wq.holder(now), wq.core.Len())
	default:
		a = new(call)
		*a = l.newCall(ctx, mode)
	}

	a.waiter = core.Waiter{Call: a, Options: l.options}
	if wq.core.Join(now, &a.waiter).Ask {
		a.sendFirstRequest(ctx, wq, now, deadline)
	}

	a.waitQueue = wq
	a.joined = now
	return a.awaitAndUnlock(ctx, mutexQueue{a})
}

// A call is one acquisition of one lock. The client's mutex guards it until it has its lease or its error.
type call struct {
	lock          *Lock
	mode          acquireMode
	backgroundCtx tasks.Context // has the caller's values, for requests that outlive the call

	waitQueue *waitQueue // nil for a sharer
	joined    core.Instant
	waiter    core.Waiter
	ready     chan struct{}   // signaled when lease or err is set; nil until the caller waits
	ctxDone   <-chan struct{} // the caller's ctx.Done; nil until the caller waits
	isTooLate bool            // the context was already done when the lock was granted

	lease        *Lease
	err          error
	leaseStorage Lease // lease points here, so that the call and its lease need one allocation
}

func (l *Lock) newCall(ctx context.Context, mode acquireMode) call {
	return call{lock: l, mode: mode, backgroundCtx: *l.c.tasks.WithValuesOf(ctx)}
}

// A firstCall is a call for a lock that no other local call is using. It embeds the wait queue and the hold to save two
// allocations.
type firstCall struct {
	call
	waitQueue waitQueue
	hold      hold
}

// sendFirstRequest sends a queue's first request from the caller's goroutine, which saves two goroutine switches. The
// watchdog sends later ones. The client's mutex must be held, and is unlocked during the request.
func (a *call) sendFirstRequest(ctx context.Context, wq *waitQueue, now, deadline core.Instant) {
	c := a.lock.c
	if c.health.IsSlowOrDown(a.lock.key()) { // the caller must be able to return before Redis responds
		wq.apply(now, core.Action{Ask: true})
		return
	}

	r := wq.nextRequest(now, core.SentByCaller, deadline)
	c.mu.Unlock()
	c.transport.PrepareStack()
	got, overdue := r.sendAndKeepOverdue(ctx, joinQueue, min(deadline, r.LateDeadline()))
	result := r.readResponse(got)
	now = c.clock.Now()
	c.mu.Lock()
	wq.handleResult(now, &r, result)
	if overdue != nil {
		c.tasks.Start(func() { wq.awaitLateReply(overdue) })
	}
}

// awaitAndUnlock blocks until the call is served or ctx is done. It unlocks the client's mutex, which must be held.
func (a *call) awaitAndUnlock(ctx context.Context, queue localQueue) (*Lease, error) {
	c := a.lock.c
	if a.isServed() {
		c.mu.Unlock()
		a.isTooLate = ctx.Err() == context.Canceled // accept can't tell, because ctxDone isn't set yet
		return a.result(ctx)
	}

	a.ready = make(chan struct{}, 1)
	if queue.lastObservation(c.clock.NowOrEarlier()).err == nil { // otherwise, the next response shows whether there is a holder to wait for
		c.listen()
	}
	c.mu.Unlock()
	a.watchContext(ctx)
	a.lock.noteWait(ctx)
	for leaveTimer := a.leaveTimer(ctx); ; leaveTimer = nil {
		select {
		case <-a.ready:
			return a.result(ctx)
		case <-a.ctxDone:
		case <-leaveTimer:
		}

		c.mu.Lock()
		if a.isServed() {
			c.mu.Unlock()
			return a.result(ctx)
		}

		now := c.clock.Now()
		last := queue.lastObservation(now)
		// When leaveTimer fires, leave only if a holder is known to be the cause. Otherwise, wait until ctx is done.
		leaves := a.hasGivenUp() || (last.held != nil && last.err == nil)
		if leaves {
			queue.leave(a, now)
		}
		c.mu.Unlock()
		if leaves {
			return nil, a.errorAtEnd(ctx, queue, last)
		}
	}
}

// watchContext sets ctxDone. It is a separate step because ctx.Done must not run under the client's mutex, and allocates a
// channel that a call without a wait doesn't need.
func (a *call) watchContext(ctx context.Context) {
	done := ctx.Done()
	if done == nil {
		return
	}

	c := a.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	a.ctxDone = done
	a.isTooLate = a.isServed() && a.hasGivenUp() // accept couldn't tell
}

// errorAtEnd returns the error of a call that has left its queue. A call that has left early, because of
// acquireMode.reserve, first waits for its deadline, and reports an outage that has begun meanwhile.
func (a *call) errorAtEnd(ctx context.Context, queue localQueue, last observation) error {
	c := a.lock.c
	if !a.hasGivenUp() {
		<-a.ctxDone
		c.mu.Lock()
		last.err = queue.lastObservation(c.clock.Now()).err
		c.mu.Unlock()
	}

	return acquireError(a.lock.name, contextError(ctx), last.held, last.err)
}

// leaveTimer returns a channel that fires when the call has too little time left to use a grant. It returns nil unless
// the call has both a reserve and a deadline.
func (a *call) leaveTimer(ctx context.Context) <-chan time.Time {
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

// hasGivenUp reports whether a waiting call's context is done.
func (a *call) hasGivenUp() bool {
	select {
	case <-a.ctxDone:
		return true
	default:
		return false
	}
}

// result returns a served call's lease or error. It releases a lease that was granted after the context was done.
func (a *call) result(ctx context.Context) (*Lease, error) {
	if a.lease == nil || !a.isTooLate {
		return a.lease, a.err
	}

	a.lease.abandon(ctx, 0)
	var held *HeldError
	if a.lease.wasContended {
		held = &HeldError{Name: a.lock.name}
	}

	return nil, acquireError(a.lock.name, contextError(ctx), held, nil)
}

func (a *call) waitingCall() *call { return a }

func (*call) noteQueued(core.Instant) {} // the calls for a mutex share one position

// accept creates the call's lease on a hold, registers it for renewal, and wakes the caller.
func (a *call) accept(h *hold, now core.Instant, wasContended bool) {
	c := a.lock.c
	l := &a.leaseStorage
	*l = Lease{lock: a.lock, hold: h, isReleasedByCall: a.mode.isReleasedByCall, wasContended: wasContended, turn: h.core.Turns(), began: now}
	l.isUnconfirmed = a.mode.needsConfirming
	l.fence.Store(h.core.Fence())
	limit := a.lock.holdLimit()
	if a.mode.defersMaxHold {
		limit = core.HoldLimit{}
	}

	if h.current == nil { // this is the first turn, so the watchdog does not know the hold yet
		h.core.Lease.SetMaxHold(now, limit)
		c.watchdog.Track(&h.core.Lease)
	} else {
		c.watchdog.SetMaxHold(&h.core.Lease, now, limit)
	}

	h.current = l
	h.backgroundCtx = &a.backgroundCtx
	c.wakeWatchdogLocked(now)
	a.lease = l
	a.isTooLate = a.hasGivenUp()
	a.wake()
}

func (a *call) reject(err error) {
	a.err = err
	a.wake()
}

// wake wakes the call's goroutine, if it waits.
func (a *call) wake() {
	if a.ready != nil {
		a.ready <- struct{}{} // never blocks: each call is signaled once
	}
}

// A localQueue is where a call waits inside its process: the queue of a mutex, or the queue of a semaphore or of
// readers. Its methods need the client's mutex.
type localQueue interface {
	// lastObservation returns the lock's holder and the last Redis error, if known.
	lastObservation(now core.Instant) observation

	// leave removes a call that has neither its lease nor an error.
	leave(a *call, now core.Instant)
}

// A mutexQueue adapts a call's mutex wait queue to localQueue.
type mutexQueue struct{ *call }

func (r mutexQueue) lastObservation(now core.Instant) observation {
	last := r.waitQueue.lastObservation(now)
	if last.held == nil && r.waitQueue.heldUntil > r.joined { // the call waited behind a local holder, and the process is reacquiring
		last.held = &HeldError{Name: r.lock.name}
	}

	return last
}

func (r mutexQueue) leave(a *call, now core.Instant) {
	action, _ := r.waitQueue.core.Leave(&a.waiter)
	r.waitQueue.apply(now, action)
}
