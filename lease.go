package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/hostcall"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/lock/tasks"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file implements leases and the holds that they share (see the timeline in internal/lock/core/doc.go). The
// watchdog renews each hold (renew.go).
//
// Unless renewed, a lease ends one safety margin before its Redis key expires, so that the work has time to stop.
// internal/lock/core/margin_and_intervals.go defines the margin and the renewal interval.

// A Lease is one holder's time-limited ownership of a lock. The client renews it automatically until it is released
// or lost. All methods are safe for concurrent use.
type Lease struct {
	lock  *Lock
	hold  *hold         // nil for the lease of All
	parts []*Lease      // for All: the lease of each lock, sorted by name
	outer *Lease        // for a reentrant call: the lease that its context already held
	fence atomic.Uint64 // unused by a nested lease, which has the outer lease's token
	turn  int           // the number of local calls that used the hold before
	began core.Instant

	wasContended bool // its call has waited for other holders
	isLossLogged bool // guarded by the mutex of the client's losses

	// Guarded by the client's mutex.
	err              error // why the lease ended
	isReleasedByCall bool  // Do or Adopt releases it, so Close must not
	released         bool  // Release was called
	isUnconfirmed    bool  // awaiting replicas and not yet returned, so a loss isn't reported
	isGrantTraced    bool  // Trace.Grant was called, so Trace.End has to follow
	done             chan struct{}
	boundContexts    map[*boundContext]struct{} // the contexts from Bind whose cancel function has not been called
	stopBy           core.Instant               // when to warn of canceled work: 0 until that is noticed, and Never afterward
	workStopped      chan struct{}              // wakes awaitWork; nil unless that is waiting
	whole            *Lease                     // the lease of All that this one is a part of, or nil
	nesting          *nesting                   // the inner leases of reentrant calls; nil until the first one
	atEnd            func(error)                // notifies the multi-lock lease when this part ends
}

// Name returns the lock's name, or a comma-separated list of names for a multi-lock.
func (l *Lease) Name() string { return l.lock.name }

// String returns the lock's name and fencing token, for logging.
func (l *Lease) String() string { return fmt.Sprintf("%s (fence %d)", l.lock.name, l.Fence()) }

// Client returns the client that acquired the lease.
func (l *Lease) Client() *Client { return l.lock.c }

// Owner returns the random owner token stored in the lock's Redis value. After a handoff within a process, Redis
// keeps the first lease's token, and later leases add a numeric suffix to it. A multi-lock lease has no owner token;
// use [Lease.Of].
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

// Fence returns the lease's fencing token, which is higher than that of every earlier holder of the lock. Only
// [Lease.RaiseFence] changes it. For a multi-lock, Fence returns the invalid token 0, because tokens of different
// locks are not comparable; use [Lease.Of].
func (l *Lease) Fence() Fence { return Fence(l.outermost().fence.Load()) }

// outermost returns the lease that acquired the lock: l itself, unless it belongs to a reentrant call.
func (l *Lease) outermost() *Lease {
	for l.outer != nil {
		l = l.outer
	}

	return l
}

// Slot returns the lease's semaphore slot, from 0 to n-1. Concurrent holders never share a slot, and fencing tokens
// increase within each slot. Readers also have slots, and a mutex uses slot 0.
//
// For a multi-lock, Slot returns the slot of the first semaphore in name order or, if there is none, of the first
// shared lock. Use [Lease.Of] for the others.
func (l *Lease) Slot() int {
	chosen := l.partsOrSelf()[0]
	for _, part := range l.parts {
		s := part.lock.sharing
		isSemaphore := s.slots > 0
		isFirstSharer := s.isSharer && !chosen.lock.sharing.isSharer
		if chosen.lock.sharing.slots == 0 && (isSemaphore || isFirstSharer) {
			chosen = part
		}
	}

	return chosen.hold.core.Slot
}

// IsReader reports whether the lease holds a shared lock. Package sqlfence rejects claims by readers.
func (l *Lease) IsReader() bool { return l.lock.sharing.isReader() }

// Of returns the individual lease for name in a multi-lock (see [Client.All]), or nil if there is none. Any other
// lease returns itself for its own name. Release the combined lease, not the individual ones.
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

// Deadline returns the time at which the lease ends unless it is renewed, or the end of its [WithMaxHold] or
// [WithExpiry] limit if that is sooner. The Redis key outlives it by at least the safety margin.
func (l *Lease) Deadline() time.Time {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	until := core.Never
	for _, lease := range l.partsOrSelf() {
		until = min(until, lease.hold.core.Lease.Until())
	}

	return c.clock.WallTime(until)
}

// Done returns a channel that is closed when the lease is lost or released.
func (l *Lease) Done() <-chan struct{} {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	return l.doneLocked()
}

// Err returns nil while the lease is valid. Afterward it returns a [*LostError], or an error that matches
// [ErrNotHeld] (if released) or [ErrClosed]. If the lock is lost during Close, the error matches both ErrClosed and
// [ErrLost]. Err reads the clock, so the first call after a process pause detects an expired lease.
func (l *Lease) Err() error {
	if l.parts != nil {
		return l.checkParts()
	}

	return l.errAt(l.lock.c.clock.Now(), directHooks)
}

// Bind returns a context that is canceled when parent is, or when the lease ends, with Err as its cause. Run the work
// under this context, so that it stops if the lease is lost. A lease can have several bound contexts, and a Reentrant
// lock finds the lease in them.
//
// Call cancel once the work has stopped. It does not release the lease. Until then, [Client.Close] assumes that the
// work is still running, and gives it time to stop.
func (l *Lease) Bind(parent context.Context) (context.Context, context.CancelFunc) {
	b := &boundContext{lease: l}
	inner, cancel := b.parent.WithCancelCause(parent)
	b.Context, b.cancel = inner, cancel
	err := l.Err()
	c := l.lock.c
	c.mu.Lock()
	err = cmp.Or(err, l.err) // it may have ended after the call of Err
	if err != nil {
		c.mu.Unlock()
		cancel(err)
		return b, func() {}
	}

	if l.boundContexts == nil {
		l.boundContexts = make(map[*boundContext]struct{})
	}

	l.boundContexts[b] = struct{}{}
	c.mu.Unlock()
	return b, func() {
		c.mu.Lock()
		delete(l.boundContexts, b)
		for _, part := range l.partsOrSelf() {
			part.signalIfStoppedLocked()
		}
		c.mu.Unlock()
		cancel(context.Canceled)
	}
}

// warnIfWorkIgnoresStopLocked warns once if all work under the lease was canceled a TTL ago, and is still running. Each
// renewal calls it, so that short leases need no timer.
func (l *Lease) warnIfWorkIgnoresStopLocked(now core.Instant, ttl time.Duration) {
	l = cmp.Or(l.whole, l)
	if l.stopBy == core.Never {
		return
	}

	isCanceled := len(l.boundContexts) > 0
	for b := range l.boundContexts {
		isCanceled = isCanceled && b.Context.Err() != nil // b.Err would need the mutex
	}

	switch {
	case !isCanceled:
		l.stopBy = 0
	case l.stopBy == 0:
		l.stopBy = now.Add(ttl)
	case now >= l.stopBy:
		l.stopBy = core.Never
		l.lock.c.noWaitLog.Warn("work was told to stop, but still holds its lock", "name", l.lock.name,
			"advice", "return when the context is canceled; other processes wait until then")
	}
}

// errReleased is what Err returns after Release.
var errReleased = fmt.Errorf("%w: the lease was released", ErrNotHeld)

// errPassed is what Err returns after Pass.
var errPassed = fmt.Errorf("%w: the lease was passed on", ErrNotHeld)

// partsOrSelf returns the parts of the lease of All, or else the lease itself.
func (l *Lease) partsOrSelf() []*Lease {
	if l.parts == nil {
		return []*Lease{l}
	}

	return l.parts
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

// checkParts implements Err for a multi-lock.
func (l *Lease) checkParts() error {
	var why error
	for _, part := range l.parts {
		err := part.Err()
		if err == nil {
			continue
		}

		why = l.finish(err, directHooks)
		if why != ErrClosed {
			return why
		}

		if errors.Is(err, ErrLost) { // any part can still be lost while Close waits for the work
			return err
		}
	}

	return why
}

// errAt implements Err for a single lock. It ends the lease if its deadline has passed.
func (l *Lease) errAt(now core.Instant, hooks hookMode) error {
	c := l.lock.c
	c.mu.Lock()
	h := l.hold
	end := h.core.Lease.End()
	if c.closed && (h.core.Lease.IsValid(now) || end == core.Untracked) { // closing is not a loss
		c.mu.Unlock()
		return l.finish(ErrClosed, hooks)
	}

	isActive := l.err == nil
	isDraining := l.err == ErrClosed && end == core.NotEnded // once Close times out, no watchdog notices the expiry
	if (isActive || isDraining) && c.watchdog.Expire(&h.core.Lease, now) {
		c.mu.Unlock()
		h.lose(h.core.Lease.End(), now, hooks)
		c.mu.Lock()
	}

	defer c.mu.Unlock()

	return l.err
}

// loseWithInner marks a lease and its nested reentrant leases as lost. It cancels all of them before it calls a hook.
func (l *Lease) loseWithInner(end core.End, hooks hookMode) {
	c := l.lock.c
	c.mu.Lock()
	err := l.lostError(end)
	leases := l.appendWithInnerLocked(nil)
	isUnconfirmed := l.isUnconfirmed
	isInUse := slices.ContainsFunc(leases, func(lease *Lease) bool { return lease.err == nil || lease.err == ErrClosed })
	c.mu.Unlock()
	if isUnconfirmed {
		l.finish(err, hooks)
		return
	}

	if isInUse { // log first, because a hook may block
		c.logLoss(l, err)
	}

	var ended, lost []*Lease
	for _, lease := range leases {
		needsEndHook, why := lease.cancel(err)
		if needsEndHook {
			ended = append(ended, lease)
		}

		if why == err || lease.addLossAfterClose(err) {
			lost = append(lost, lease)
		}
	}

	for _, lease := range ended {
		lease.traceEnd(hooks)
	}

	for _, lease := range lost {
		lease.traceLoss(err, hooks)
	}
}

// addLossAfterClose adds a loss to the error of a lease that Close has canceled, because its work was relying on the lock
// while it stopped. It reports false if the lease ended for another reason.
func (l *Lease) addLossAfterClose(lost error) bool {
	c := l.lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	if l.err != ErrClosed {
		return false
	}

	l.err = errors.Join(ErrClosed, lost)
	return true
}

// finish cancels the lease and calls Trace.End. It is idempotent, and returns why the lease ended.
func (l *Lease) finish(err error, hooks hookMode) error {
	needsEndHook, why := l.cancel(err)
	if needsEndHook {
		l.traceEnd(hooks)
	}

	return why
}

// cancel ends the lease, closes its channel and cancels its contexts, without calling the host's code. It reports whether
// the caller has to call Trace.End, and why the lease ended.
func (l *Lease) cancel(err error) (needsEndHook bool, why error) {
	c := l.lock.c
	c.mu.Lock()
	if l.err != nil {
		defer c.mu.Unlock()

		return false, l.err
	}

	l.err = err
	if l.done != nil {
		close(l.done)
	}

	var cancels []context.CancelCauseFunc
	for b := range l.boundContexts {
		cancels = append(cancels, b.cancel)
	}

	isGrantTraced := l.isGrantTraced
	atEnd := l.atEnd
	c.mu.Unlock()
	for _, cancel := range cancels {
		cancel(err)
	}

	if atEnd != nil {
		atEnd(err)
	}

	return isGrantTraced, err
}

func (l *Lease) lostError(end core.End) error {
	e := &LostError{Name: l.lock.name, Fence: l.Fence()}
	switch end {
	case core.OwnerLost:
		e.Reason = script.NotOurs
	case core.MaxHoldReached:
		e.Reason = fmt.Sprintf("held for %s, the longest time that WithMaxHold allows", l.lock.maxHold)
		if l.lock.hasExpiry() {
			e.Reason = "it was not extended before its expiry (WithExpiry)"
		}
	default:
		e.Reason = "no renewal was answered in time"
		e.Err = l.hold.renewErr
		if c := l.lock.c; c.closed && e.Err == nil && !c.shutdown.Renews(c.clock.Now()) {
			e.Reason = "Close stopped renewing it while its work was still running; give Close a deadline that covers the work"
		}
	}

	return e
}

// endAsLost ends an active lease after Redis reports that its owner no longer holds the lock.
func (l *Lease) endAsLost() error {
	c := l.lock.c
	now := c.clock.Now()
	c.mu.Lock()
	end := c.watchdog.MarkOwnerLost(&l.hold.core.Lease)
	c.mu.Unlock()
	if end != core.Untracked { // released meanwhile
		l.hold.lose(end, now, directHooks)
	}

	return l.Err()
}

// changeEndToLoss records that a lease which Release or Pass has ended had already lost its lock on the server.
func (l *Lease) changeEndToLoss(hooks hookMode) error {
	c := l.lock.c
	c.mu.Lock()
	err := l.lostError(core.OwnerLost)
	l.err = err
	isUnconfirmed := l.isUnconfirmed
	if h := l.hold; !h.lock.sharing.isSharer { // waiters may keep the lock closed until a release brings the fencing token
		c.startUndoWithBarrierLocked(h.newUndoLocked(h.backgroundCtx, core.Unanswered{}))
	}
	c.mu.Unlock()
	if !isUnconfirmed {
		c.logLoss(l, err)
		l.traceLoss(err, hooks)
	}

	return err
}

// heldErrorLocked describes a lease of this process to the calls that wait for it.
func (l *Lease) heldErrorLocked(now core.Instant) *HeldError {
	h := l.hold.core
	s := l.hold.lock.sharing
	return &HeldError{
		Name: l.lock.name,
		Holder: Holder{
			Owner: l.Owner(), Fence: l.Fence(), Label: h.Options.Label, Since: l.lock.c.clock.WallTime(l.began),
			Reader: s.isReader(), Slots: s.slots, Slot: h.Slot,
		},
		Left: max(0, h.Lease.Until().Sub(now)+h.Options.Terms.Margin),
	}
}

// callAtEnd registers f to run when the lease ends, replacing any earlier callback. If the lease has already ended, f
// runs immediately. The watchdog may call f, so f must not call the host's code.
func (l *Lease) callAtEnd(f func(error)) {
	c := l.lock.c
	c.mu.Lock()
	err := l.err
	l.atEnd = f
	c.mu.Unlock()
	if err != nil {
		f(err)
	}
}

// boundKey is the key for which a boundContext returns itself.
type boundKey struct{}

// boundContext checks the lease's clock in each call of Err. So after SIGSTOP and SIGCONT, the work's
// next check notices a loss, even before the watchdog has run.
type boundContext struct {
	context.Context
	lease  *Lease
	parent hostcall.Parent // lets the watchdog call cancel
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

// A hold is a lock that Redis has granted to this process. Local calls use it in turn, each with its own Lease. The
// client's mutex guards it.
type hold struct {
	core      *core.Hold
	waitQueue *waitQueue // nil if the lock was acquired without a queue
	lock      *Lock      // the Lock of the first call, which has the keys
	current   *Lease     // the lease that is using the hold
	confirmed bool       // a call has waited for the replicas
	replicas  int        // how many replicas are known to have it
	renewErr  error      // the error of the last renewal, or nil

	backgroundCtx *tasks.Context // carries the current call's context values
	marginTimer   *time.Timer    // frees the lock after its hold limit

	priority    breaker.Priority // the priority of requests that wait for replicas
	mayBeRaised bool             // RaiseFence was called, so the server may have a larger fencing token
}

// holdOf returns the hold to which one of the watchdog's records belongs.
func holdOf(l *core.LeaseState) *hold { return l.Holder.(*hold) }

// start links a new hold with its queue, its lock and the watchdog's record.
func (h *hold) start(wq *waitQueue, l *Lock) {
	h.waitQueue = wq
	h.lock = l
	h.core.Lease.Holder = h
}

func (h *hold) id() lockOwner { return lockOwner{h.lock.key(), h.core.Owner} }

// describe returns the hold's expected state in Redis. fence may be anyFence.
func (h *hold) describe(fence uint64) lockproto.Hold {
	return lockproto.Hold{Keys: &h.lock.keys, Owner: h.core.Owner, Slot: h.core.Slot, Fence: fence}
}

// anyFence tells the server to compare only the owner, and not the fencing token.
const anyFence = 0

// lose ends a hold prematurely. The current lease is lost, and local waiters must acquire the lock from Redis.
func (h *hold) lose(end core.End, now core.Instant, hooks hookMode) {
	c := h.lock.c
	c.mu.Lock()
	c.watchdog.Untrack(&h.core.Lease)
	if end == core.MaxHoldReached {
		h.freeAfterMarginLocked(now)
	}

	l := h.current
	if h.waitQueue != nil {
		h.waitQueue.dropHold(now, h)
	}
	c.mu.Unlock()
	l.loseWithInner(end, hooks)
}

// startMaxHold starts the hold limit for a nested lease, or for one whose call deferred it.
func (l *Lease) startMaxHold() {
	c := l.lock.c
	limit := l.lock.holdLimit()
	if limit.After == 0 {
		return
	}

	now := c.clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()

	if l.outer == nil {
		if validity := &l.hold.core.Lease; validity.End() == core.NotEnded {
			c.watchdog.SetMaxHold(validity, now, limit)
			c.wakeWatchdogLocked(now)
		}

		return
	}

	done := l.doneLocked()
	c.tasks.Start(func() {
		select {
		case <-time.After(limit.After):
			l.endAtMaxHold()
		case <-done:
		case <-c.tasks.Context().Done():
		}
	})
}

// endAtMaxHold ends an inner lease at its WithMaxHold. After the margin it counts as released, as the key of another
// lease would expire then. Otherwise work that hangs would keep its turn and the lock forever.
func (l *Lease) endAtMaxHold() {
	c := l.lock.c
	l.loseWithInner(core.MaxHoldReached, queuedHooks)
	if backoff.Sleep(c.tasks.Context(), l.lock.options.Terms.Margin, nil) != nil || !c.tasks.BeginCall() {
		return
	}

	defer c.tasks.EndWork()

	c.mu.Lock()
	leases := l.appendWithInnerLocked(nil)
	ctx := l.hold.backgroundCtx
	c.mu.Unlock()
	releaseForHolders(ctx, leases...)
}

// freeAfterMarginLocked frees the lock of a hold that has reached its limit, once the work has had the margin to stop.
func (h *hold) freeAfterMarginLocked(now core.Instant) {
	if h.marginTimer != nil {
		return
	}

	c := h.lock.c
	c.pastMaxHold[h] = struct{}{}
	left := h.core.Lease.Until().Sub(now) + h.current.lock.options.Terms.Margin
	h.marginTimer = time.AfterFunc(left, func() {
		c.mu.Lock()
		defer c.mu.Unlock()

		h.startPendingReleaseLocked(h.backgroundCtx, h.core.Unanswered)
	})
}
