package lockkeeper

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/logging"
)

// Close shuts the client down and joins its goroutines. Waiting calls return ErrClosed, and the context of every lease
// is canceled with ErrClosed as the cause. Each lock is released once its work has stopped:
//
//   - Under Do, TryDo or Election.Run, Close waits for the function to return. Calling Close from that function
//     therefore deadlocks until ctx is done.
//   - For a lease with a context from [Lease.Bind], Close waits until the lease is released or all cancel functions
//     have been called. It logs a warning and releases the lock anyway 1.5 s before ctx's deadline, but not before the
//     safety margin (Config.Margin) has passed. Without a deadline, it waits only for the margin.
//   - Any other lease is released immediately.
//
// Close renews the locks for as long as it waits. Without a deadline, a function that hangs keeps its lock.
//
// If Redis is unavailable, Close retries all pending releases until ctx's deadline, or for about 10 s if it has none.
// That includes the cleanup after a failed acquire. It returns earlier if the locks have expired. Each lock that
// remains is logged once, and expires with its TTL.
//
// During an outage, a client without a lease may also have something to clean up:
//
//   - If it was only in a wait queue, Close returns once its in-flight requests have failed, which takes up to about 3 s
//     if Redis is unresponsive. The queue position is left to expire.
//   - If a waiter had just acquired the lock and never received the response, the lock expires within 10 s, regardless
//     of the TTL.
//   - If a call had received no response at all, its first request may have acquired the lock for the full TTL. Unless
//     Redis refused the connection, Close retries the release until that lock would have expired, within its usual limit.
//
// If ctx is done first, Close stops renewing and returns the context's error. Work that is still running keeps its lock
// until it releases the lease or the TTL expires.
//
// If ctx is already done, as in a deferred Close after a signal, Close takes at most a second. If a Release has just
// been cut short by its own context, Close may use the rest of that call's 9 s.
//
// Finally, Close waits for Config.Logger and Config.Trace to catch up, for as long as they make progress. It gives up on
// a logger that has been blocked for 2 s and on a hook that has been blocked for 10 s, or for 0.5 s once ctx is done.
//
// Close does not close the Conn, or wait for requests that the Conn has abandoned, such as a canceled WAIT. Those end
// at their timeout, or when the Redis client is closed. A second Close waits for the same shutdown.
func (c *Client) Close(ctx context.Context) error {
	isHurried := ctx.Err() != nil
	if isHurried {
		var cancel context.CancelFunc
		grace := max(closeGrace, c.clock.Until(c.releasesPromisedUntil()))
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), grace, contextError(ctx))
		defer cancel()
	}

	leases, isFirst := c.beginClose(ctx, isHurried)
	if !isFirst {
		return c.awaitClose(ctx)
	}

	for _, lease := range leases {
		lease.finish(ErrClosed, queuedHooks)
	}

	go func() { // outlives Close only if work is still running or Redis is unresponsive
		defer close(c.ended)

		c.releaseAfterWork(ctx, leases)
		c.tasks.Finish()
		c.transport.Close()
	}()
	return c.awaitClose(ctx)
}

// closeGrace is the time limit of Close if its context is already done.
const closeGrace = time.Second

// A shutdown is the state of a client after Close was called. The client's mutex guards it.
type shutdown struct {
	core.Shutdown
	isHurried bool            // the context of Close was already done, so the deadline is not the caller's
	logged    map[string]bool // the names that were logged as not released
}

// beginClose ends all waits and rejects new calls. It returns the leases whose locks are still held.
// isFirst is false if Close was called before.
func (c *Client) beginClose(ctx context.Context, isHurried bool) (leases []*Lease, isFirst bool) {
	deadline := c.clock.DeadlineOf(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return nil, false
	}

	c.closed = true
	close(c.closing)
	c.tasks.RefuseCalls()
	now := c.clock.Now()
	c.shutdown = shutdown{
		Shutdown:  core.NewShutdown(now, deadline),
		isHurried: isHurried,
		logged:    make(map[string]bool),
	}
	for _, wq := range c.waitQueues {
		wq.apply(now, wq.core.Close())
		wq.rejectAll(func(*Lock) error { return ErrClosed })
	}

	for _, l := range c.watchdog.Leases() {
		c.awaitingRelease[holdOf(l)] = struct{}{}
	}

	for h := range c.pastMaxHold {
		c.awaitingRelease[h] = struct{}{}
	}

	for h := range c.awaitingRelease {
		leases = h.current.appendWithInnerLocked(leases)
	}

	return leases, true
}

// releaseAfterWork releases each lease once its work has stopped, so that slow work delays only its own lock.
func (c *Client) releaseAfterWork(ctx context.Context, leases []*Lease) {
	var waits sync.WaitGroup
	var idle []*Lease
	c.mu.Lock()
	for _, lease := range leases {
		if lease.isReleasedByCall {
			continue
		}

		if !lease.hasWorkLocked() {
			idle = append(idle, lease)
			continue
		}

		waits.Go(func() {
			lease.awaitWork()
			if !c.tasks.IsStopped() { // if Close has run out of time, only the holder releases the lock
				releaseForHolders(ctx, lease)
			}
		})
	}
	c.mu.Unlock()
	releaseForHolders(ctx, idle...)
	waits.Wait()
}

// hasWorkLocked reports whether work may be running under the lease: it is not released, and has a bound context whose
// cancel function has not been called.
func (l *Lease) hasWorkLocked() bool {
	isBound := len(l.boundContexts) > 0 || l.whole != nil && len(l.whole.boundContexts) > 0
	return isBound && !l.released
}

// awaitWork waits, after Close has canceled the lease, until its work has stopped or its time is up. It
// warns if the lease is about to be released under running work.
func (l *Lease) awaitWork() {
	c := l.lock.c
	h := l.hold
	stopped := make(chan struct{})
	c.mu.Lock()
	l.workStopped = stopped
	l.signalIfStoppedLocked()
	margin := h.core.Options.Terms.Margin
	if l.lock.maxHold > 0 { // Extend does not change the margin of WithMaxHold
		margin = l.lock.options.Terms.Margin
	}

	until := c.shutdown.WorkDeadline(&h.core.Lease, margin)
	drainUntil := until
	if !c.shutdown.isHurried {
		drainUntil = c.shutdown.DrainDeadline(&h.core.Lease).Add(-c.health.Slowness())
	}
	c.mu.Unlock()
	_ = backoff.Sleep(context.Background(), c.clock.Until(until), stopped) // outlasts Close's context, for a second Close
	_ = backoff.Sleep(c.tasks.Context(), c.clock.Until(drainUntil), stopped)

	c.mu.Lock()
	defer c.mu.Unlock()

	willRelease := l.isReleasedByCall || !c.tasks.IsStopped()
	if willRelease && l.hasWorkLocked() {
		c.noWaitLog.Warn("releasing a lease at close although its work has not stopped", "name", l.lock.name, "margin", margin,
			"advice", "call the cancel function from Bind when the work stops, and give Close a deadline that covers the work")
	}
}

// signalIfStoppedLocked wakes awaitWork if the lease has no work left.
func (l *Lease) signalIfStoppedLocked() {
	if l.workStopped != nil && !l.hasWorkLocked() {
		close(l.workStopped)
		l.workStopped = nil
	}
}

// awaitClose waits until the shutdown is complete or ctx is done, and then for queued hook calls and log records.
func (c *Client) awaitClose(ctx context.Context) error {
	defer func() {
		c.endHooks.Flush(ctx)
		c.renewalHooks.Flush(ctx)
		logging.Flush(ctx, c.cfg.Logger)
	}()

	select {
	case <-c.ended:
		return nil
	case <-ctx.Done():
		c.tasks.Stop()
		c.logRemainingLocks()
		return fmt.Errorf("lockkeeper: close: not all work has ended: %w", contextError(ctx))
	}
}

// logRemainingLocks logs the locks that are left when Close runs out of time. The process may exit right afterward.
func (c *Client) logRemainingLocks() {
	c.mu.Lock()
	defer c.mu.Unlock()

	for h := range c.awaitingRelease {
		c.logUnreleasedLocked(h.lock, nil)
	}

	for u := range c.undos.running {
		u.logIfUnreleased()
	}
}

// logUnreleasedLocked logs, once per name, a lock that Close leaves behind. cause may be nil. It does nothing before Close.
func (c *Client) logUnreleasedLocked(l *Lock, cause error) {
	if !c.closed || c.shutdown.logged[l.name] {
		return
	}

	c.shutdown.logged[l.name] = true
	attrs := []any{"name", l.name}
	if cause != nil {
		attrs = append(attrs, "error", cause)
	}

	c.noWaitLog.Warn("lock not released at close; it will expire after its TTL", attrs...)
}

func (c *Client) isClosed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.closed
}
