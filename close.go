package lockkeeper

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// closeGrace is the time limit of Close if its context had already ended.
const closeGrace = time.Second

const notReleasedAtClose = "lock not released at close; its TTL frees it"

// Close ends the client. Waits return ErrClosed, and contexts of leases end with ErrClosed as the
// cause. Close waits for the bodies of Do and Election.Run, releases all locks, and joins every
// goroutine of the client. If ctx ends first, Close returns ctx's error. If ctx had ended before, as
// that of a deferred Close after a signal, Close takes a second at most. The TTL frees the locks that
// could not be released, and the log names those for which Redis gave no answer. The Conn stays open. A
// second Close waits as well.
//
// If Redis does not answer, Close tries for about 10 s, also for the releases that go on in the background. If such a
// Release has just stopped waiting because of its context, Close has the rest of its 9 s even if ctx had ended before.
func (c *Client) Close(ctx context.Context) error {
	if ctx.Err() != nil {
		var cancel context.CancelFunc
		grace := max(closeGrace, c.clock.until(c.releasesOwedUntil()))
		ctx, cancel = context.WithTimeoutCause(context.WithoutCancel(ctx), grace, ended(ctx))
		defer cancel()
	}
	leases, unused, first := c.beginClose()
	if !first {
		return c.awaitClose(ctx)
	}
	for _, lease := range leases {
		lease.finish(ErrClosed)
	}
	go func() { // outlives Close only if a body does not return or the server does not answer
		defer close(c.ended)
		c.releaseAll(ctx, unused)
		c.tasks.finishWork()
		c.tasks.stop()
		c.tasks.goroutines.Wait()
		c.transport.close()
	}()
	return c.awaitClose(ctx)
}

// awaitClose waits until everything has ended, or until ctx ends.
func (c *Client) awaitClose(ctx context.Context) error {
	select {
	case <-c.ended:
		return nil
	case <-ctx.Done():
		c.tasks.stop()
		c.dropPendingReleases()
		return fmt.Errorf("lockkeeper: close: not all work has ended: %w", ended(ctx))
	}
}

// beginClose ends all waits and lets no call begin. It returns the leases that are held, and one for each
// lock that Close has to release. Do releases its own lease, when its function has returned.
func (c *Client) beginClose() (leases, unused []*Lease, first bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, nil, false
	}
	c.closed = true
	c.tasks.refuseCalls()
	now := c.clock.now()
	c.closedAt = now
	for _, ln := range c.lines {
		ln.apply(now, ln.core.Close())
		ln.rejectAll(func(*Lock) error { return ErrClosed })
	}
	for _, l := range c.keeper.Leases() {
		c.keeper.Drop(l)
		leases = l.Holder.(*hold).turn.familyLocked(leases)
	}
	for _, lease := range leases {
		if lease.markClosedLocked() {
			unused = append(unused, lease)
		}
	}
	for h := range c.inMargin {
		if slices.ContainsFunc(h.turn.familyLocked(nil), (*Lease).markClosedLocked) {
			h.startPendingReleaseLocked(h.background, h.core.Loose)
		}
	}
	c.insistOnReleasesLocked()
	return leases, unused, true
}

// releaseAll gives back the locks of these leases.
func (c *Client) releaseAll(ctx context.Context, leases []*Lease) {
	began := c.clock.now()
	_ = forEach(leases, func(_ int, lease *Lease) error {
		r := release{lease: lease, began: began, isOfClose: true}
		if err := r.send(ctx); errors.Is(err, ErrUnavailable) {
			c.cfg.Logger.Warn(notReleasedAtClose, "error", err)
		}
		return nil
	})
}
