package take

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Consuming removes entries from their Redis keys, so the consumer first checks that they can reach the database. A
// check returns a fault if the mapping must be paused: its table rejects writes, Redis may evict staged batches, or
// the worker lacks permission to wait for replicas. It returns an error if a server couldn't be asked.

// A slowCheck is the backoff state of a mapping whose check timed out. Other mappings continue in the meantime.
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
	const delayFactor = 4            // a check blocks the other mappings, so longer checks must be further apart
	delay := delayFactor * s.timeout // 0 after the first timeout, so the next batch retries immediately
	return slowCheck{timeout: s.nextTimeout(), notBefore: time.Now().Add(delay)}
}

// ensureReady runs the outstanding checks of all mappings that share r's Redis keys, and pauses those with a fault. It
// reports whether r's entries may be consumed and written.
func (c *Consumer) ensureReady(ctx context.Context, b *batchBuilder, r *route.Route) (bool, error) {
	for _, member := range r.Family {
		name := member.Name
		if c.checked[name] || c.isPaused(member) {
			continue
		}
		last := c.slowChecks[name]
		if b.unready[name] || last.isBackingOff() {
			b.unready[name] = true
			return false, nil
		}
		fault, err := findFault(ctx, c.job, c.db, member, last.nextTimeout())
		if errors.Is(err, errCheckIsSlow) {
			c.slowChecks[name] = last.afterTimeout()
			b.unready[name] = true
			return false, nil
		}
		if err != nil {
			return false, err
		}
		delete(c.slowChecks, name)
		if fault != nil {
			c.pauseMapping(b, member, fault)
			continue
		}
		c.checked[name] = true
	}
	return !c.isPaused(r), nil
}

// pauseMapping stops consuming a mapping's entries, and adds the fault to the batch so that the worker stores the
// pause.
func (c *Consumer) pauseMapping(b *batchBuilder, r *route.Route, fault error) {
	c.paused[r.Name] = true
	b.taken.Faults[r.Name] = fault
	b.taken.HasWork = true
}
