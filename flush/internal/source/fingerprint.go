package source

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A walk scans the primaries in turn, so it misses a key that migrates to one it has already scanned. SCAN also accepts a
// cursor from another server process, and then skips keys. Comparing fingerprints before and after the walk detects both.

// A fingerprint records where a cluster's keys are, as far as the servers report it.
type fingerprint struct {
	ranges    []script.SlotRange
	primaries []flushstate.Migrations // each primary's run ID, and its counts of commands that move keys
	isMoving  bool                    // the job's own slot is migrating; set only by readOwnFingerprint
}

// isUnchanged reports whether no key has moved between two fingerprints.
func (f *fingerprint) isUnchanged(later *fingerprint) bool {
	if f.isMoving || later.isMoving {
		return false
	}
	return slices.Equal(f.ranges, later.ranges) && slices.Equal(f.primaries, later.primaries)
}

// readFingerprint covers the part of the cluster that can hold keys of the patterns. It ignores failed
// requests, because the scan itself reports a server that is down.
func (r *Redis) readFingerprint(ctx context.Context, patterns []*rows.Pattern) *fingerprint {
	if r.areInOwnSlot(patterns) {
		return r.readOwnFingerprint(ctx)
	}
	return r.readClusterFingerprint(ctx)
}

// areInOwnSlot reports whether all keys of the patterns are in the slot of the job's own keys.
func (r *Redis) areInOwnSlot(patterns []*rows.Pattern) bool {
	if r.job.usesOneSlot() {
		return true
	}
	return lists.Every(patterns, func(p *rows.Pattern) bool {
		return core.HashTag(leadingLiteral(p)) == core.HashTag(r.job.OwnKey)
	})
}

// readOwnFingerprint covers only the job's own slot, so that migrations of other slots don't delay a walk.
func (r *Redis) readOwnFingerprint(ctx context.Context) *fingerprint {
	_, err := r.runScript(ctx, slotsScript, r.ownRoutingKeys())
	isMoving := script.IsSlotMoving(err)

	info, _ := r.ReadInfo(ctx, r.job.OwnKey, "server")
	runID := flushstate.ParseMigrations(info).RunID

	return &fingerprint{
		primaries: []flushstate.Migrations{{RunID: runID}},
		isMoving:  isMoving,
	}
}

// readClusterFingerprint covers all primaries. Without permission for CLUSTER SLOTS, it covers only the one
// with the job's slot.
func (r *Redis) readClusterFingerprint(ctx context.Context) *fingerprint {
	ranges, _ := r.readSlotRanges(ctx)

	// A client routes requests by key, so it takes a key on each primary to reach them all.
	routingKeys := lists.Map(script.LastSlots(ranges), r.keyOfSlot)
	if len(routingKeys) == 0 {
		routingKeys = []string{r.job.OwnKey}
	}

	primaries, _ := MapConcurrently(routingKeys, func(key string) (flushstate.Migrations, error) {
		info, _ := r.ReadInfo(ctx, key, "server", "commandstats")
		return flushstate.ParseMigrations(info), nil
	})
	return &fingerprint{ranges: ranges, primaries: primaries}
}
