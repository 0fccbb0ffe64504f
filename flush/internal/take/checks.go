package take

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Consuming removes entries from their Redis keys, so the consumer first checks that they can reach the
// database. The check of a mapping (findFault) has three outcomes:
//
//   - It passes. The mapping isn't checked again unless it is paused and resumed.
//   - It finds a fault. The mapping is paused.
//   - It times out. The mapping is skipped, and checked again later with a longer timeout.

// ensureReady runs the outstanding checks of all mappings that share r's Redis keys, and pauses those with a
// fault. It reports whether r's entries may be consumed and written.
func (c *Consumer) ensureReady(ctx context.Context, b *batchBuilder, r *route.Route) (bool, error) {
	for _, member := range r.Family {
		if c.checked[member.Name] || c.isPaused(member) {
			continue
		}

		err := c.approveOrPause(ctx, b, member)
		if errors.Is(err, errCheckIsSlow) {
			b.unready[member.Name] = true
			return false, nil
		}
		if err != nil {
			return false, err
		}
	}
	return !c.isPaused(r), nil
}

// approveOrPause checks one mapping, and either records that it passed or pauses it. It returns
// errCheckIsSlow if the check times out, or if it is too early to repeat one that did.
func (c *Consumer) approveOrPause(ctx context.Context, b *batchBuilder, r *route.Route) error {
	backoff := c.slowChecks[r.Name]
	if b.unready[r.Name] || backoff.isBackingOff() {
		return errCheckIsSlow
	}

	fault, err := c.findFault(ctx, r, backoff.nextTimeout())
	if errors.Is(err, errCheckIsSlow) {
		c.slowChecks[r.Name] = backoff.afterTimeout()
	}
	if err != nil {
		return err
	}
	delete(c.slowChecks, r.Name)

	if fault != nil {
		c.pauseMapping(b, r, fault)
		return nil
	}
	c.checked[r.Name] = true
	return nil
}

// pauseMapping stops consuming a mapping's entries, and adds the fault to the batch so that the worker stores
// the pause.
func (c *Consumer) pauseMapping(b *batchBuilder, r *route.Route, fault error) {
	c.paused[r.Name] = true
	b.taken.Faults[r.Name] = fault
	b.taken.HasWork = true
}

// A slowCheck is the backoff state of a mapping whose check timed out. A running check blocks the other mappings, so
// longer checks are further apart:
//
//	Check  Timeout  Delay if it times out
//	1st    2 s      none
//	2nd    4 s      8 s
//	3rd    8 s      16 s
type slowCheck struct {
	timeout   time.Duration // the timeout that the last check exceeded
	notBefore time.Time     // the earliest time for the next check
}

const firstCheckTimeout = 2 * time.Second

func (s slowCheck) isBackingOff() bool { return time.Now().Before(s.notBefore) }

func (s slowCheck) nextTimeout() time.Duration {
	return min(max(firstCheckTimeout, 2*s.timeout), job.WriteTimeout)
}

// afterTimeout returns the state after another check has timed out.
func (s slowCheck) afterTimeout() slowCheck {
	const delayFactor = 4
	delay := delayFactor * s.timeout
	return slowCheck{timeout: s.nextTimeout(), notBefore: time.Now().Add(delay)}
}
