package lockkeeper

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// This file implements WithExpiry. An expiry is a hold limit, like that of WithMaxHold (lease.go), which Extend can move.
// It exists only in the client: Redis sees the lock's usual TTL and renewals.

func (l *Lock) hasExpiry() bool { return l.expiry > 0 }

// hasExpiry reports whether Extend moves an expiry for this lease of a single lock.
func (l *Lease) hasExpiry() bool { return l.outermost().lock.hasExpiry() }

func checkExpiry(d time.Duration) error {
	if d < minTTL {
		return invalidf("expiry %s: it must be at least %s", d, minTTL)
	}

	return nil
}

// checkExpiryOptions rejects the options that conflict with WithExpiry.
func (l *Lock) checkExpiryOptions() error {
	switch {
	case l.hasExpiry() && l.maxHold > 0:
		return invalidf("%q: WithExpiry can't be combined with WithMaxHold; remove one of them", l.name)
	case l.hasExpiry() && l.isReentrant:
		return invalidf("%q: WithExpiry can't be combined with Reentrant; use WithExpiry for the outer call, and Reentrant for nested calls", l.name)
	}

	return nil
}

// checkExpiryOfAll rejects a multi-lock in which Extend would set an expiry for some locks and a TTL for others.
func checkExpiryOfAll(parts []*Lock) error {
	for _, part := range parts {
		if first := parts[0]; part.hasExpiry() != first.hasExpiry() {
			return invalidf("All: only one of %q and %q has WithExpiry; set it for all locks or for none", first.name, part.name)
		}
	}

	return nil
}

// moveExpiry moves the expiry of a lease's parts to d from now, unless one of them has ended. It moves them all in one
// step, because their renewals may be slow.
func (c *Client) moveExpiry(parts []*Lease, d time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := c.clock.Now()
	hasEnded := func(part *Lease) bool { return part.err != nil || !part.hold.core.Lease.IsValid(now) }
	if c.closed || slices.ContainsFunc(parts, hasEnded) {
		return
	}

	for _, part := range parts {
		if part.hasExpiry() { // a reentrant multi-lock may have joined an outer lease for only some of its locks
			c.watchdog.SetMaxHold(&part.hold.core.Lease, now, core.HoldLimit{After: d, IsMovable: true})
		}
	}

	c.wakeWatchdogLocked(now)
}
