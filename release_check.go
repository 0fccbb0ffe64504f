package lockkeeper

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file makes releases survive a failover, with Config.Sentinel. If a release has gone to a former primary, the new
// one would keep the lock for its whole TTL.
//
// A release needs nothing more if one server was the primary from before the grant until after the release. One
// background request checks that for all recent releases. Those that it can't vouch for are repeated.

const (
	// releaseCheckInterval is the minimum time between two checks, and so the longest that a release waits for one.
	releaseCheckInterval = 250 * time.Millisecond

	// releaseCheckTimeout is short, because the releases are repeated only after their check has failed.
	releaseCheckTimeout = time.Second

	// maxPrimarySwitch is the time allowed for Sentinel to detect a completed promotion and for a client to switch over.
	maxPrimarySwitch = 2500 * time.Millisecond
)

// releaseChecks has the releases that wait for the next check. The client's mutex guards it.
type releaseChecks struct {
	waiting []sentRelease
	due     core.Instant
}

// A sentRelease is a release that a server has acknowledged.
type sentRelease struct {
	ctx  context.Context // only its values are used
	hold *hold
}

// checkRelease makes sure, in the background, that the hold's release has reached the current primary.
func (h *hold) checkRelease(ctx context.Context) {
	c := h.lock.c
	if c.cfg.Sentinel == nil {
		return
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	r := sentRelease{ctx: ctx, hold: h}
	if c.closed || !h.hadOnePrimaryLocked() { // a check would only delay the repetition
		r.repeatLocked()
		return
	}

	checks := &c.releaseChecks
	checks.waiting = append(checks.waiting, r)
	if len(checks.waiting) == 1 {
		due := checks.due
		c.tasks.StartAwaited(func() { c.checkWaitingReleases(due) })
	}
}

// hadOnePrimaryLocked reports whether the client has seen no sign of a failover since it requested the lock.
func (h *hold) hadOnePrimaryLocked() bool {
	c := h.lock.c
	return c.replicas.HadOnePrimaryFor(c.clock.Now().Sub(h.core.Lease.RequestedAt()))
}

// checkWaitingReleases checks the primary at due, or as soon as the client is closing.
func (c *Client) checkWaitingReleases(due core.Instant) {
	_ = backoff.Sleep(context.Background(), c.clock.Until(due), c.closing) // the context can't be canceled

	now := c.clock.Now()
	c.mu.Lock()
	releases := c.releaseChecks.waiting
	c.releaseChecks = releaseChecks{due: now.Add(releaseCheckInterval)}
	c.mu.Unlock()

	first := releases[0]
	deadline := c.health.StretchDeadline(now, now.Add(releaseCheckTimeout), now.Add(maxPrimarySwitch))
	probe := lockproto.Request{Script: script.Probe, Keys: []string{first.hold.lock.key()}}
	_, err := c.sendReplicated(first.backgroundContext(), replication.Need{OnlyPrimary: true}, deadline, probe)

	c.mu.Lock()
	defer c.mu.Unlock()

	for _, r := range releases {
		if err != nil || !r.hold.hadOnePrimaryLocked() {
			r.repeatLocked()
		}
	}
}

// repeatLocked sends the release again in the background, until it reaches a primary that isn't being replaced.
func (r sentRelease) repeatLocked() {
	h := r.hold
	c := h.lock.c
	used := h.core.Used()
	c.tasks.StartAwaited(func() {
		ctx := r.backgroundContext()
		request := lockproto.Release{Keys: &h.lock.keys, Owner: h.core.Owner, UsedFence: used}.Encode(c.scripts)
		// The Redis client may close the connection as it changes the server. In the end, the TTL frees the lock.
		for deadline := c.clock.Now().Add(maxPrimarySwitch); c.clock.Now() < deadline; {
			_, err := h.lock.batchers.releaseAgain.Run(ctx, replication.Need{OnlyPrimary: true}, deadline, request.Keys, request.Args)
			if err == nil || h.lock.endsWait(err) || backoff.Sleep(c.tasks.Context(), pauseAfterLostGrant, nil) != nil {
				return
			}
		}
	})
}

func (r sentRelease) backgroundContext() context.Context {
	return breaker.WithPriority(r.hold.lock.c.tasks.WithValuesOf(r.ctx), r.hold.priority)
}
