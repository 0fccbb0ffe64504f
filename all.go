package lockkeeper

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/hostcall"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/transport"
)

// This file implements All. The individual locks of a multi-lock are its parts. All first tries to acquire them in one
// request (takeFreeParts), and falls back to acquiring them one by one (acquireParts).
//
// See internal/lock/core/doc.go for owners and undos.

// All returns a multi-lock: a set of locks that are held together or not at all. It accepts 1 to 1000 locks created
// by c, which may differ in kind, options and hash slot. If a name appears twice, the most exclusive lock is used.
//
// The combined lease ends as soon as any individual lease does. Use [Lease.Of] to get an individual lease and its
// fencing token. The shortest [WithMaxWait] limits the entire wait, and each [WithMaxHold] or [WithExpiry] limit starts
// when the last lock is acquired. Either all the locks have WithExpiry, or none.
//
// If all the locks are free and have no waiters, acquiring and releasing them takes one request each. This requires a
// single server or a common hash tag, and locks that don't wait for replicas.
//
// Otherwise the locks are acquired in name order, one round trip each, so callers of All can't deadlock each other.
// After each wait, All tries one request for the remaining locks. Earlier locks stay held while waiting for later ones.
// If one is lost during the wait, acquisition starts over. On error, all of them are released.
//
// A client that has just started also acquires the locks one at a time. That can exceed a short
// timeout, even if every lock is free by then. The error is then only the context's error, unless the
// client saw that one of the locks was held, or Redis failed.
func (c *Client) All(locks ...*Lock) *Lock {
	all := &Lock{c: c, obtain: obtainAll}
	for _, l := range locks {
		switch {
		case l == nil || l.c != c:
			all.fail(invalidf("All: each lock must come from the same client, and none may be nil"))
			continue
		case l.parts != nil:
			all.parts = append(all.parts, l.parts...)
		default:
			all.parts = append(all.parts, l)
		}

		all.fail(l.err)
		if l.maxWait > 0 && (all.maxWait == 0 || l.maxWait < all.maxWait) {
			all.maxWait = l.maxWait
		}
	}

	all.fail(checkExpiryOfAll(all.parts))

	// Sort duplicate names by exclusivity, so that CompactFunc keeps the most exclusive lock.
	slices.SortStableFunc(all.parts, func(a, b *Lock) int {
		return cmp.Or(strings.Compare(a.name, b.name), a.sharing.sharingRank()-b.sharing.sharingRank())
	})
	all.parts = slices.CompactFunc(all.parts, func(a, b *Lock) bool { return a.name == b.name })
	if n := len(all.parts); n == 0 || n > maxAll {
		all.fail(invalidf("All with %d locks: it takes 1 to %d", n, maxAll))
	}

	names := make([]string, len(all.parts))
	for i, l := range all.parts {
		names[i] = l.name
	}

	all.name = strings.Join(names, ", ")
	return all
}

// maxAll limits the number of locks in a multi-lock.
const maxAll = 1000

// obtainAll is the obtainFunc of All.
func obtainAll(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error) {
	mode.defersMaxHold = true
	began := l.c.clock.Now()
	parts, busy, err := l.takeFreeParts(ctx, mode)
	if parts != nil {
		return l.combineParts(parts), nil
	}

	if err != nil {
		callOrClientEnded := ctx.Err() != nil || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, ErrClosed)
		if callOrClientEnded {
			return nil, acquireError(l.name, contextError(ctx), nil, err)
		}

		mode.until = min(mode.until, began.Add(core.MaxTry)) // the failed request counts towards the time limit of Try
	}

	for {
		parts, lost, err := l.acquireParts(ctx, mode, busy)
		if err == nil && lost == nil {
			return l.combineParts(parts), nil
		}

		switch isDone := ctx.Err() != nil; {
		case !errors.Is(lost, ErrLost): // start over only if a part was lost
			return nil, cmp.Or(err, lost)
		case isDone && err != nil:
			return nil, err
		case !mode.waits:
			return nil, lost
		case isDone: // no time is left to start over
			return nil, fmt.Errorf("lockkeeper: acquire %q: %w: %w", l.name, contextError(ctx), lost)
		}

		l.c.cfg.Logger.Info("lost a lock while waiting for the others; retrying", "name", l.name, "error", lost)
		_ = l.c.clock.SleepUntil(ctx, l.c.clock.Now().Add(pauseAfterLostGrant)) // the next attempt reports a context error
	}
}

// acquireParts acquires the locks sequentially, and releases them all on error. lost is set if a lease ended before the
// last lock was acquired. busy is the lock that takeFreeParts found held, or nil.
func (l *Lock) acquireParts(parent context.Context, mode acquireMode, busy *Lock) (parts []*Lease, lost, err error) {
	ctx, cancel := new(hostcall.Parent).WithCancelCause(parent) // the watchdog may call cancel
	defer cancel(nil)

	parts = make([]*Lease, 0, len(l.parts))
	for i, lock := range l.parts {
		began := l.c.clock.NowOrEarlier()
		// Reserve part of the timeout for the remaining locks.
		mode.reserve = 0
		if later := l.parts[i+1:]; len(later) > 0 { // a free lock takes one round trip, and a handoff up to three
			mode.reserve = time.Duration(len(later)) * (3*l.c.health.RoundTrip(later[0].key()) + later[0].confirmReserve())
		}

		var part *Lease
		part, err = lock.acquire(ctx, mode)
		if err != nil {
			if transport.IsCutOff(err) && parent.Err() != nil {
				// Earlier requests may have run, so omit "before anything was sent".
				err = acquireError(lock.name, contextError(parent), nil, nil)
			}

			err = explainTimeout(parent, err, parts, busy, l.c.clock.Now().Sub(began))
			break
		}

		parts = append(parts, part)
		part.callAtEnd(cancel) // losing it cancels the wait for the remaining locks
		if !part.wasContended {
			continue
		}

		// Its previous holder has probably released the remaining locks too.
		remaining := Lock{c: l.c, parts: l.parts[i+1:]}
		if taken, _, _ := remaining.takeFreeParts(ctx, mode); taken != nil { // on error, the loop tries them one by one
			parts = append(parts, taken...)
			break
		}
	}

	for _, part := range parts {
		lost = cmp.Or(lost, part.Err()) // Err also ends a part that has expired, so call it on every part
	}

	if lost == nil && err == nil {
		return parts, nil, nil
	}

	if errors.Is(lost, ErrClosed) {
		err = ErrClosed
	}

	l.c.abandonParts(parent, parts)
	return nil, lost, err
}

// explainTimeout converts a timeout caused by contention to a HeldError, so that it isn't blamed on Redis. err and took
// describe the failed attempt. The HeldError names the last earlier lock that the call waited for, or else busy, which
// takeFreeParts found held.
func explainTimeout(ctx context.Context, err error, earlier []*Lease, busy *Lock, took time.Duration) error {
	if errors.Is(err, ErrHeld) || !ranOutOfTime(ctx, err, took) || !errors.Is(err, ctx.Err()) {
		return err
	}

	for _, part := range slices.Backward(earlier) {
		if part.wasContended {
			return &HeldError{Name: part.lock.name, Err: contextError(ctx)}
		}
	}

	if busy != nil {
		return &HeldError{Name: busy.name, Err: contextError(ctx)}
	}

	return err
}

// abandonParts releases a failed call's locks in the background, and waits briefly for the result.
func (c *Client) abandonParts(ctx context.Context, parts []*Lease) {
	if len(parts) == 0 {
		return
	}

	ctx = context.WithoutCancel(ctx)
	until := c.clock.Now().Add(maxAbandonWait)
	keys := make([]string, len(parts))
	for i, part := range parts {
		keys[i] = part.lock.key()
	}

	c.startCleanup(keys, func() { _ = releaseParts(ctx, parts) }) // the TTL frees a lock whose release fails
	c.barriers.await(ctx, c.clock, keys[0], until)
}

// combineParts returns the multi-lock lease, and starts each part's hold limit.
func (l *Lock) combineParts(parts []*Lease) *Lease {
	whole := &Lease{lock: l, parts: parts}
	l.c.mu.Lock()
	for _, part := range parts {
		part.whole = whole
	}
	l.c.mu.Unlock()
	end := func(err error) { whole.finish(err, queuedHooks) }
	for _, part := range parts {
		part.startMaxHold()
		part.callAtEnd(end)
	}

	return whole
}

// maxSurveyWait is how long the first All of a client waits for the survey, which finds out whether all keys are on
// one server.
const maxSurveyWait = 100 * time.Millisecond

// takeFreeParts acquires all parts in one request, if they are free and have no waiters. Otherwise it returns the
// contended lock, if known, or an error if the request failed.
func (l *Lock) takeFreeParts(ctx context.Context, mode acquireMode) (parts []*Lease, busy *Lock, err error) {
	c := l.c
	if len(l.parts) < 2 || c.health.IsSlowOrDown(l.parts[0].key()) || slices.ContainsFunc(l.parts, (*Lock).needsReplicas) {
		return nil, nil, nil
	}

	if isInUse, held := l.partsInUse(); isInUse || !l.reachesAllParts(ctx) {
		return nil, held, nil
	}

	start := time.Now()
	now := c.clock.NowOrEarlier()
	deadline := min(c.clock.DeadlineOf(ctx), now.Add(core.FirstRequestTimeout))
	notAfter := c.transport.ServerTime(deadline)
	requests := l.requestsForParts(now)
	describe := func(i int) lockproto.Acquire { return requests[i].describe(l.parts[i].ttl, lockproto.QueueTerms{}) }
	request := lockproto.AcquireAll{Count: len(requests), Lock: describe, NotAfter: notAfter}.Encode(c.scripts)
	raw, err := c.send(ctx, deadline, request)
	c.layout.MustSplit(request.Keys, err) // only lets the layout learn whether the server is a cluster
	if breaker.IsUnsent(err) {
		return nil, nil, err
	}

	reply := lockproto.ReadAcquireAll(raw, len(requests))
	if reply.HeldIndex >= 0 {
		return nil, l.parts[reply.HeldIndex], nil
	}

	if reply.IsRefused || noEffect(err) {
		return nil, nil, nil
	}

	grants := validGrants(requests, reply, c.clock.Now())
	if grants == nil { // the request may have acquired the locks, but the call can't rely on them
		var unanswered core.Unanswered
		if err != nil && classifyError(err).Status == core.NoAnswer {
			unanswered = core.Unanswered{Count: 1, Deadline: deadline, NotAfter: notAfter, Only: true}
		}

		c.undoRequests(ctx, requests, unanswered)
		return nil, nil, err
	}

	parts, err = l.beginHolds(ctx, mode, requests, grants, start)
	return parts, nil, err
}

// requestsForParts returns one request per part. They share an owner token, so that Redis can reuse one value for
// similar locks.
func (l *Lock) requestsForParts(now core.Instant) []acquireRequest {
	requests := make([]acquireRequest, len(l.parts))
	token := rand.Text()
	var owner string
	for i, part := range l.parts {
		if i == 0 || part.sharing != l.parts[i-1].sharing {
			owner = part.ownerWith(token)
		}

		requests[i] = acquireRequest{lock: part, Owner: owner, Options: part.options, Sent: now}
	}

	return requests
}

// partsInUse reports whether another call of this process holds or waits for a lock of All. held is one that it holds, or nil.
func (l *Lock) partsInUse() (isInUse bool, held *Lock) {
	c := l.c
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, part := range l.parts {
		wq := c.waitQueues[part.key()]
		if wq != nil && wq.core.Hold() != nil {
			return true, part
		}

		isInUse = isInUse || wq != nil || c.sharerQueues[sharerQueueKey{part.key(), part.sharing.slots}] != nil
	}

	return isInUse, nil
}

// reachesAllParts reports whether one request can reach all locks of All.
func (l *Lock) reachesAllParts(ctx context.Context) bool {
	c := l.c
	keyOf := func(i int) string { return l.parts[i].key() }
	if c.layout.HasOneAddress() && !c.layout.ReachesAll(len(l.parts), keyOf) {
		if surveyed := c.layout.StartSurvey(ctx); surveyed != nil {
			now := c.clock.Now()
			_ = backoff.Sleep(ctx, min(maxSurveyWait, c.clock.DeadlineOf(ctx).Sub(now)/4), surveyed) // the next step checks ctx
		}
	}

	return c.layout.ReachesAll(len(l.parts), keyOf) && ctx.Err() == nil
}

// validGrants returns nil unless each lock is granted, and still valid now.
func validGrants(requests []acquireRequest, reply lockproto.AcquireAllReply, now core.Instant) []core.Grant {
	if !reply.IsGranted {
		return nil
	}

	grants := make([]core.Grant, len(requests))
	for i := range requests {
		r := &requests[i]
		grant := reply.Grant(i)
		result := r.resultOf(&grant)
		if result.Status != core.Granted || now >= r.Options.Terms.Until(r.Sent) {
			return nil
		}

		grants[i] = result.Grant
	}

	return grants
}

// undoRequests releases anything that the requests acquired.
func (c *Client) undoRequests(ctx context.Context, requests []acquireRequest, unanswered core.Unanswered) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for i := range requests {
		c.startUndoWithBarrierLocked(newUndo(ctx, requests[i].lock, requests[i].Owner, unanswered, 0))
	}
}

// beginHolds creates the leases for locks that were acquired in one request.
func (l *Lock) beginHolds(ctx context.Context, mode acquireMode, requests []acquireRequest, grants []core.Grant, start time.Time) ([]*Lease, error) {
	c := l.c
	now := c.clock.Now()
	parts := make([]*Lease, len(requests))
	for i := range requests {
		part, err := requests[i].beginHold(ctx, mode, grants[i], now, core.Unanswered{})
		if err != nil {
			c.undoRequests(ctx, requests[i+1:], core.Unanswered{})
			_ = releaseParts(ctx, parts[:i]) // the TTL frees a lock whose release fails
			return nil, err
		}

		parts[i] = part
	}

	if mode.waits && ctx.Err() == context.Canceled { // obtainAll continues to acquireParts, which reports that
		_ = releaseParts(ctx, parts) // the TTL frees a lock whose release fails
		return nil, nil
	}

	if c.cfg.Trace != nil {
		for _, part := range parts {
			part.lock.traceAcquire(AcquireTrace{Context: ctx, Name: part.lock.name, Wait: mode.waits, Took: time.Since(start), Lease: part})
		}
	}

	return parts, nil
}

// releaseParts releases the locks of All, with one request if it can, and joins the errors.
func releaseParts(ctx context.Context, parts []*Lease) error {
	releases := make([]release, len(parts))
	plain := make([]*release, 0, len(parts)) // releases that only need to delete their Redis key
	for i, part := range parts {
		releases[i] = part.beginRelease(ctx, directHooks)
		if r := &releases[i]; r.needsServer && r.next.Owner == "" && r.usedFence() == 0 {
			plain = append(plain, r)
		}
	}

	sendCombinedRelease(ctx, plain)
	errs := make([]error, 0, len(parts))
	var unfinished []*release
	for i := range releases {
		if r := &releases[i]; r.needsServer && (!r.wasCombined || r.combinedErr != nil) {
			unfinished = append(unfinished, r)
		} else {
			errs = append(errs, r.finish(ctx))
		}
	}

	if len(unfinished) > 0 {
		errs = append(errs, forEach(unfinished, func(_ int, r *release) error { return r.finish(ctx) }))
	}

	return errors.Join(errs...)
}

// sendCombinedRelease combines the first requests of several releases, if one script can access all their locks. Any
// lock that the script skips is released separately.
func sendCombinedRelease(ctx context.Context, releases []*release) {
	if len(releases) < 2 {
		return
	}

	c := releases[0].lease.lock.c
	if !c.layout.ReachesAll(len(releases), func(i int) string { return releases[i].lease.lock.key() }) {
		return
	}

	machine, _ := releases[0].newMachine(ctx)
	until := machine.Until()
	for _, r := range releases {
		until = min(until, r.lease.hold.core.Lease.Until())
	}

	request := lockproto.ReleaseAll{Count: len(releases), Lock: func(i int) (*lockproto.Keys, string) {
		h := releases[i].lease.hold
		return &h.lock.keys, h.core.Owner
	}}.Encode()
	now := c.clock.Now()
	raw, err := c.send(ctx, c.health.StretchDeadline(now, min(until, machine.Start(now).Until), until), request)
	if err != nil && classifyError(err).Status != core.NoAnswer { // the script has deleted nothing
		return
	}

	var reply lockproto.ReleaseAllReply
	if err == nil {
		reply, err = lockproto.ReadReleaseAll(raw, len(releases))
	}

	for i, r := range releases {
		r.wasCombined = err != nil || reply.IsReleased(i)
		r.combinedErr = err
	}
}

// maxParallel limits the concurrent requests per call.
const maxParallel = 16

// forEach calls f for each item, a few at a time, and joins the errors.
func forEach[T any](items []T, f func(i int, item T) error) error {
	if len(items) == 1 {
		return f(0, items[0])
	}

	var calls sync.WaitGroup
	errs := make([]error, len(items))
	running := make(chan struct{}, maxParallel)
	for i, item := range items {
		running <- struct{}{}
		calls.Go(func() {
			defer func() { <-running }()

			errs[i] = f(i, item)
		})
	}

	calls.Wait()
	return errors.Join(errs...)
}
