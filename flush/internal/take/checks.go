package take

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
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

// errCheckIsSlow means that the database is up but the check of one table timed out, probably because it is locked.
var errCheckIsSlow = errors.New("the check of a mapping takes too long")

// findFault runs all checks for a mapping. It returns errCheckIsSlow if the table doesn't respond within timeout.
func findFault(ctx context.Context, j *job.Job, db Database, r *route.Route, timeout time.Duration) (fault, err error) {
	// The first attempt on the table may use up timeout, so allow extra time for the requests that follow it.
	ctx, cancel := context.WithTimeout(ctx, timeout+job.WriteTimeout)
	defer cancel()
	fault, err = checkTable(ctx, db, r, timeout)
	if err != nil {
		return nil, err
	}
	if fault != nil {
		return fault, nil
	}
	fault, err = FindEviction(ctx, j)
	if err != nil {
		return nil, err
	}
	if fault != nil {
		return fault, nil
	}
	return checkWaitPermission(ctx, j)
}

// checkTable checks that a mapping's table accepts writes.
func checkTable(ctx context.Context, db Database, r *route.Route, timeout time.Duration) (fault, err error) {
	firstTry, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	fault = db.CheckWrites(firstTry, r)
	if fault == nil {
		return nil, nil
	}
	slow := firstTry.Err() != nil || db.IsBusy(fault)
	if err := db.Check(ctx); err != nil { // the whole database is failing, not this mapping
		return nil, err
	}
	if slow {
		return nil, errCheckIsSlow
	}
	return db.CheckWrites(ctx, r), nil // try again, in case the first failure was a lost connection
}

// checkWaitPermission sends a no-op request that waits for the replicas, to find out whether Redis permits that.
func checkWaitPermission(ctx context.Context, j *job.Job) (fault, err error) {
	if _, err := j.Ledger.ConfirmStagingLogs(ctx, []ledger.StagedRef{{Slot: source.OwnSlot}}); err != nil {
		return nil, err
	}
	return j.Redis.MissingWaitPermission(), nil
}
