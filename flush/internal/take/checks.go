package take

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Taking removes entries from their keys, so this file first checks that they will reach the database. A fault is a
// reason to pause the mapping: its table refuses writes, Redis may evict what is taken, or the worker lacks the right
// to wait for replicas.

// errCheckIsSlow means that the database answers, but not about a mapping. Probably its table is locked.
var errCheckIsSlow = errors.New("the check of a mapping takes too long")

// findFault returns why nothing may be taken for a mapping. err says that a server can't be asked, or is errCheckIsSlow
// after the time of patience.
func findFault(ctx context.Context, j *job.Job, db Database, r *route.Route, patience time.Duration) (fault, err error) {
	ctx, cancel := context.WithTimeout(ctx, patience+job.WriteTimeout)
	defer cancel()
	first, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if refusal := db.CheckWrites(first, r); refusal != nil {
		isSlow := first.Err() != nil || db.IsBusy(refusal)
		if err := db.Check(ctx); err != nil { // the whole database fails, so the mapping is not to blame
			return nil, err
		}
		if isSlow {
			return nil, errCheckIsSlow
		}
		if fault := db.CheckWrites(ctx, r); fault != nil { // the first error may have been a lost connection
			return fault, nil
		}
	}
	fault, err = FindEviction(ctx, j)
	if fault != nil || err != nil {
		return fault, err
	}
	return probeWaitRight(ctx, j)
}

// probeWaitRight sends a request that drops nothing but waits for the replicas. The fault is the right that it has lacked.
func probeWaitRight(ctx context.Context, j *job.Job) (fault, err error) {
	_, err = j.Ledger.ConfirmStagingLogs(ctx, []ledger.StagedRef{{Slot: source.OwnSlot}})
	return j.Redis.MissingWaitRight(), err
}

// FindEviction is the part of findFault that asks for the eviction policy. It writes nothing.
func FindEviction(ctx context.Context, j *job.Job) (fault, err error) {
	slots, err := sampleSlots(ctx, j, 0)
	if err != nil {
		return nil, err
	}
	faults, err := source.AskEach(slots, func(slot int) (fault, err error) {
		eviction, isTold, err := j.Ledger.ReadEviction(ctx, slot)
		switch {
		case err != nil:
			return nil, err
		case eviction.LosesAnyKey():
			return fmt.Errorf("with maxmemory-policy %s, Redis could evict entries that are taken and not yet written: set it to noeviction or to a volatile policy", eviction.Policy), nil
		case !isTold: // the server hides INFO from scripts, so ask with a plain command, whose answer can only cause a warning
			eviction = j.Redis.AskEviction(ctx)
		}
		warnOfEviction(j, eviction)
		return nil, nil
	})
	return cmp.Or(faults...), err
}

// warnOfEviction warns once of a policy that is unknown, or that evicts any key and is hidden from scripts. Neither is
// a fault, because jobs of earlier releases run on such servers.
func warnOfEviction(j *job.Job, eviction flushstate.Eviction) {
	isUnknown := eviction.Scope == flushstate.EvictsUnknown && eviction.Policy != ""
	if isUnknown || eviction.LosesAnyKey() {
		j.WarnOnce("", "Redis may evict entries that are taken and not yet written; turn eviction off", "policy", eviction.Policy)
	}
}

// sampleSlots returns the job's own slot, those of the fixed keys that are taken, and on a cluster a few that follow
// the slot after, in the order of ledger.SpreadSlots.
func sampleSlots(ctx context.Context, j *job.Job, after uint16) ([]int, error) {
	slots := []int{source.OwnSlot}
	if isRemote, err := j.Redis.HasRemoteKeys(ctx); !isRemote {
		return slots, err
	}
	for _, r := range j.Routes {
		if r.Take && r.Mapper.Keys.IsFixed() {
			slots = append(slots, j.Redis.SlotOf(r.Mapper.Keys.Key(nil)))
		}
	}
	spread := lists.Map(ledger.SpreadSlots(after, 16), func(slot uint16) int { return int(slot) })
	return append(slots, spread...), nil
}

// A slowCheck is a check of a mapping that was given up, so that the other mappings go on while its table is locked.
type slowCheck struct {
	patience  time.Duration
	notBefore time.Time
}

const firstPatience = 2 * time.Second

// isReady reports whether items of a mapping may be taken and written. If a check fails, the batch pauses the mapping.
func (c *Consumer) isReady(ctx context.Context, b *batchBuilder, r *route.Route) (bool, error) {
	for _, r := range r.Family {
		if c.checked[r.Name] || c.isPaused(r) {
			continue
		}
		slow := c.slowChecks[r.Name]
		if b.isSlow[r.Name] || time.Now().Before(slow.notBefore) {
			b.isSlow[r.Name] = true
			return false, nil
		}
		patience := min(max(firstPatience, 2*slow.patience), job.WriteTimeout)
		fault, err := findFault(ctx, c.job, c.db, r, patience)
		if errors.Is(err, errCheckIsSlow) {
			delay := 4 * slow.patience // 0 after the first slow check, so the next batch tries again at once
			c.slowChecks[r.Name] = slowCheck{patience, time.Now().Add(delay)}
			b.isSlow[r.Name] = true
			return false, nil
		}
		if err != nil {
			return false, err
		}
		delete(c.slowChecks, r.Name)
		c.checked[r.Name] = fault == nil
		if fault != nil {
			c.pauseMapping(b, r, fault)
		}
	}
	return !c.isPaused(r), nil
}

func (c *Consumer) pauseMapping(b *batchBuilder, r *route.Route, fault error) {
	c.paused[r.Name], b.Faults[r.Name], b.HasWork = true, fault, true
}
