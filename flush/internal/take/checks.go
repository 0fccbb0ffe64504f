package take

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Consuming removes entries from their Redis keys, so the consumer first checks that they can reach the database. A
// check returns a fault if the mapping must be paused: its table rejects writes, Redis may evict staged batches, or
// the worker lacks permission to wait for replicas. It returns an error if a server couldn't be asked.

// A slowCheck is the backoff state of a mapping whose check timed out. Other mappings continue in the meantime.
type slowCheck struct {
	timeout   time.Duration
	notBefore time.Time
}

const firstCheckTimeout = 2 * time.Second

// checkReady reports whether a mapping's entries may be consumed and written. It checks every mapping that shares the
// same Redis keys, unless that mapping has already passed or is paused.
func (c *Consumer) checkReady(ctx context.Context, b *batchBuilder, r *route.Route) (bool, error) {
	for _, member := range r.Family {
		name := member.Name
		if c.checked[name] || c.isPaused(member) {
			continue
		}
		last := c.slowChecks[name]
		if b.unready[name] || time.Now().Before(last.notBefore) {
			b.unready[name] = true
			return false, nil
		}
		timeout := min(max(firstCheckTimeout, 2*last.timeout), job.WriteTimeout)
		fault, err := findFault(ctx, c.job, c.db, member, timeout)
		if errors.Is(err, errCheckIsSlow) {
			delay := 4 * last.timeout // 0 after the first timeout, so the next batch retries immediately
			c.slowChecks[name] = slowCheck{timeout: timeout, notBefore: time.Now().Add(delay)}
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

// FindEviction returns a fault if the eviction policy lets Redis evict staged batches. It writes nothing.
func FindEviction(ctx context.Context, j *job.Job) (fault, err error) {
	slots, err := sampleSlots(ctx, j, 0)
	if err != nil {
		return nil, err
	}
	faults, err := source.MapConcurrently(slots, func(slot int) (fault, err error) { return checkEviction(ctx, j, slot) })
	if err != nil {
		return nil, err
	}
	for _, fault := range faults {
		if fault != nil {
			return fault, nil
		}
	}
	return nil, nil
}

// checkEviction checks the eviction policy of the server that owns a hash slot.
func checkEviction(ctx context.Context, j *job.Job, slot int) (fault, err error) {
	eviction, visible, err := j.Ledger.ReadEviction(ctx, slot)
	if err != nil {
		return nil, err
	}
	if eviction.LosesAnyKey() {
		return fmt.Errorf("with maxmemory-policy %s, Redis could evict consumed entries before they are written: set it to noeviction or a volatile policy", eviction.Policy), nil
	}
	if !visible { // the server hides INFO from scripts, so use a plain command
		eviction = j.Redis.AskEviction(ctx)
	}
	warnOfEviction(j, eviction)
	return nil, nil
}

// warnOfEviction warns once if the eviction policy is unrecognized or can evict any key. The latter only gets here on
// servers that hide the policy from scripts. Neither case pauses the mapping, because jobs of earlier releases run on
// such servers and must keep working.
func warnOfEviction(j *job.Job, eviction flushstate.Eviction) {
	isUnknown := eviction.Scope == flushstate.EvictsUnknown && eviction.Policy != ""
	if isUnknown || eviction.LosesAnyKey() {
		j.WarnOnce("", "Redis may evict entries that are taken and not yet written; turn eviction off", "policy", eviction.Policy)
	}
}

// sampleSlots chooses the hash slots for a spot check. The job's own slot always comes first. If the job's keys are
// spread over a cluster, it adds the slots of the take mappings' fixed keys, and a sample of all slots. To get a
// different sample, pass the last slot of the previous one as after.
func sampleSlots(ctx context.Context, j *job.Job, after uint16) ([]int, error) {
	const sampleSize = 16
	hasRemoteKeys, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return nil, err
	}
	slots := []int{source.OwnSlot}
	if !hasRemoteKeys {
		return slots, nil
	}
	for _, r := range j.Routes {
		if r.Take && r.Mapper.Keys.IsFixed() {
			slots = append(slots, j.Redis.SlotOf(r.Mapper.Keys.Key(nil)))
		}
	}
	for _, slot := range ledger.SpreadSlots(after, sampleSize) {
		slots = append(slots, int(slot))
	}
	return slots, nil
}
