package source

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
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

// areInOwnSlot reports whether all keys of the patterns are in the slot of the job's own keys.
func (r *Redis) areInOwnSlot(patterns []*rows.Pattern) bool {
	if r.job.usesOneSlot() {
		return true
	}
	for _, p := range patterns {
		keyPrefix := p.Literals[0] // the text before the first placeholder
		if core.HashTag(keyPrefix) != core.HashTag(r.job.OwnKey) {
			return false
		}
	}
	return true
}

// readOwnFingerprint covers only the job's own slot, so that migrations of other slots don't delay a walk. It detects a
// migration by requesting two missing keys, which a cluster rejects while their slot is migrating.
func (r *Redis) readOwnFingerprint(ctx context.Context) *fingerprint {
	_, err := r.runScript(ctx, slotsScript, []string{r.job.OwnKey + ":lk-probe", r.job.OwnKey + ":other:lk-probe"})
	info, _ := r.ReadInfo(ctx, r.job.OwnKey, "server") // the scan reports a server that is down
	primary := flushstate.Migrations{RunID: flushstate.ParseMigrations(info).RunID}
	return &fingerprint{primaries: []flushstate.Migrations{primary}, isMoving: script.IsSlotMoving(err)}
}

// readFingerprint covers all primaries. Without permission for CLUSTER SLOTS, it covers only the one with the job's slot.
func (r *Redis) readFingerprint(ctx context.Context) *fingerprint {
	f := &fingerprint{}
	f.ranges, _ = r.readSlotRanges(ctx)
	keys := lists.Map(script.LastSlots(f.ranges), r.keyOfSlot) // one routing key per primary
	if len(keys) == 0 {
		keys = []string{r.job.OwnKey}
	}
	f.primaries, _ = MapConcurrently(keys, func(key string) (flushstate.Migrations, error) {
		info, _ := r.ReadInfo(ctx, key, "server", "commandstats") // the scan reports a server that is down
		return flushstate.ParseMigrations(info), nil
	})
	return f
}
