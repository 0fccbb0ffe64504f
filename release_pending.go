package lockkeeper

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// A pendingRelease is an undo for a lock that is known to be held. Its key may have minutes left, so Close tries harder
// than for other undos, and Try does not take it for another holder. The client's mutex guards it.
type pendingRelease struct {
	*undo
	usefulUntil core.Instant // after that, the key expires within a second
	owedUntil   core.Instant // its caller would have waited until then, if its context had not ended
}

// startPendingReleaseLocked releases a hold in the background. c.mu must be held.
func (h *hold) startPendingReleaseLocked(ctx context.Context, loose core.Loose) *pendingRelease {
	c, key := h.lock.c, h.lock.keys[0]
	p := &pendingRelease{undo: h.newUndoLocked(ctx, loose), usefulUntil: h.core.Lease.Proven().Add(h.core.Kind.Terms.Margin - time.Second)}
	p.atEnd = p.remove
	c.pendingReleases[key] = append(c.pendingReleases[key], p)
	p.insist()
	c.startUndoLocked(p.undo)
	return p
}

// insist gives the release as much time as those that Close begins itself. Before Close, it has no effect.
func (p *pendingRelease) insist() {
	p.insistsUntil = min(p.usefulUntil, p.lock.c.closedAt.Add(core.MaxRetry))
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

// insistOnReleasesLocked calls insist for the releases that are pending when Close begins.
func (c *Client) insistOnReleasesLocked() {
	for _, ofKey := range c.pendingReleases {
		for _, p := range ofKey {
			p.insist()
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
