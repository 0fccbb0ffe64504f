package take

import (
	"cmp"
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A staged batch holds the only copy of its entries until they are committed, so Redis must never evict it.

// FindEviction returns a fault if the eviction policy lets Redis evict staged batches. It writes nothing.
func FindEviction(ctx context.Context, j *job.Job) (fault, err error) {
	// Each primary of a cluster has its own policy, so ask the owners of several hash slots.
	slots, err := sampleSlots(ctx, j, 0)
	if err != nil {
		return nil, err
	}
	faults, err := source.MapConcurrently(slots, func(slot int) (fault, err error) {
		return checkEviction(ctx, j, slot)
	})
	if err != nil {
		return nil, err
	}
	return cmp.Or(faults...), nil
}

// checkEviction checks the eviction policy of the server that owns a hash slot.
func checkEviction(ctx context.Context, j *job.Job, slot int) (fault, err error) {
	eviction, isVisibleToScripts, err := j.Ledger.ReadEviction(ctx, slot)
	if err != nil {
		return nil, err
	}
	if eviction.LosesAnyKey() {
		fault = fmt.Errorf("with maxmemory-policy %s, Redis could evict consumed entries before they are written: "+
			"use a separate server with noeviction or a volatile policy", eviction.Policy)
		return fault, nil
	}

	// Some servers hide their policy from scripts, and others have a policy that Lockkeeper doesn't know.
	// Such a server may never evict, so the job only gets a warning.
	if !isVisibleToScripts {
		eviction = j.Redis.AskEviction(ctx)
	}
	isUnknownPolicy := eviction.Scope == flushstate.EvictsUnknown && eviction.Policy != ""
	if isUnknownPolicy || eviction.LosesAnyKey() {
		j.WarnOnce("", "Redis may evict consumed entries before they are written; use a separate server without eviction",
			"policy", eviction.Policy)
	}
	return nil, nil
}
