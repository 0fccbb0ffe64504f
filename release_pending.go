package lockkeeper

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A pendingRelease is an undo for a lock that is known to be held. Its key may have minutes left, so Close tries harder
// than for other undos, and Try does not take it for another holder. The client's mutex guards it.
type pendingRelease struct {
	*undo
	validUntil core.Instant // after that, the key expires within the margin
	owedUntil  core.Instant // its caller would have waited until then, if its context had not ended
}

// startPendingReleaseLocked goes on in the background with the release of a hold, which has begun at began. c.mu must be held.
func (h *hold) startPendingReleaseLocked(ctx context.Context, began core.Instant, usedFence uint64) {
	c, key, validUntil := h.lock.c, h.lock.keys[0], h.core.Lease.Proven()
	p := &pendingRelease{h.newUndoLocked(ctx, core.Loose{}), validUntil, min(validUntil, began.Add(core.MaxRetry))}
	p.used, p.insistsUntil, p.atEnd = digits(usedFence), p.owedUntil, p.remove
	c.pendingReleases[key] = append(c.pendingReleases[key], p)
	c.startUndoLocked(p.undo)
}

func (p *pendingRelease) remove(isFreed bool) {
	c, key := p.lock.c, p.lock.keys[0]
	c.pendingReleases[key] = slices.DeleteFunc(c.pendingReleases[key], func(other *pendingRelease) bool { return other == p })
	if len(c.pendingReleases[key]) == 0 {
		delete(c.pendingReleases, key)
	}
	if !isFreed && c.closed {
		c.cfg.Logger.Warn(notReleasedAtClose, "name", p.lock.name)
	}
}

// insistOnReleasesLocked gives the pending releases as much time as those that Close begins now.
func (c *Client) insistOnReleasesLocked(now core.Instant) {
	for _, ofKey := range c.pendingReleases {
		for _, p := range ofKey {
			p.insistsUntil = min(p.validUntil, now.Add(core.MaxRetry))
		}
	}
}

// releasesOwedUntil returns the latest owedUntil of the pending releases.
func (c *Client) releasesOwedUntil() (until core.Instant) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ofKey := range c.pendingReleases {
		for _, p := range ofKey {
			until = max(until, p.owedUntil)
		}
	}
	return until
}

// dropPendingReleases logs the releases that are left when Close gives up.
func (c *Client) dropPendingReleases() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, ofKey := range c.pendingReleases {
		for _, p := range slices.Clone(ofKey) {
			p.remove(false)
			p.atEnd = func(bool) {}
		}
	}
}

// hurryReleases sends the pending releases of a lock now, as withdrawals. It reports whether there are any.
func (c *Client) hurryReleases(key string, now core.Instant) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, p := range c.pendingReleases[key] {
		p.endWithdrawal() // an earlier Try then asks again
		p.endWithdrawal = c.withdrawals.begin(key, now).end
		if p.request.task.IsWaiting() {
			p.schedule(0)
		}
	}
	return len(c.pendingReleases[key]) > 0
}
