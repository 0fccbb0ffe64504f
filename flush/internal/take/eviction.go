package take

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A staged batch holds the only copy of its entries until they are committed, so Redis must never evict it.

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
