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

// keyOfSlot returns a routing key: a name that directs a request to a hash slot. The key never exists. Its name ends like
// that of a canary key, so that the same ACL rule covers both.
func (r *Redis) keyOfSlot(slot uint16) string {
	return r.KeyInSlot(slot%script.Slots, "walk:lk-witness")
}

// importerCache holds the result of findImporters for one fingerprint.
type importerCache struct {
	fingerprint *fingerprint
	keys        []string
}

// findImporters returns a routing key for each node that is importing its first slot. Such a node holds keys, but clients
// don't list it as a primary. Only a redirect for a missing key reveals it, so the search probes every slot. The result
// is cached until keys migrate again.
func (r *Redis) findImporters(ctx context.Context, f *fingerprint) ([]string, error) {
	hasMigratedKeys := slices.ContainsFunc(f.primaries, func(m flushstate.Migrations) bool { return m.HasSent })
	if f.ranges == nil || !hasMigratedKeys {
		return nil, nil
	}
	last := r.importers.Load()
	if last != nil && last.fingerprint.isUnchanged(f) {
		return last.keys, nil
	}
	keys, err := r.probeImporters(ctx, f.primaries)
	if err != nil {
		return nil, err
	}
	r.importers.Store(&importerCache{fingerprint: f, keys: keys})
	return keys, nil
}

// probeImporters returns a routing key for each node that is importing a slot and is not one of the primaries.
func (r *Redis) probeImporters(ctx context.Context, primaries []flushstate.Migrations) ([]string, error) {
	migrating, err := r.probeMigratingSlots(ctx)
	if err != nil {
		return nil, err
	}
	knownRunIDs := lists.Map(primaries, func(m flushstate.Migrations) string { return m.RunID })
	var importers []string
	for _, key := range migrating {
		info, err := r.ReadInfo(ctx, key, "server") // the key is missing, so this is redirected to the importing node
		if err != nil {
			return nil, err
		}
		if runID := flushstate.ParseMigrations(info).RunID; !slices.Contains(knownRunIDs, runID) {
			knownRunIDs = append(knownRunIDs, runID)
			importers = append(importers, key)
		}
	}
	return importers, nil
}

// probeMigratingSlots returns a routing key for each migrating slot. It asks for two missing keys in every slot, which a
// cluster rejects during a migration.
func (r *Redis) probeMigratingSlots(ctx context.Context) ([]string, error) {
	keys := make([]string, script.Slots)
	for slot := range keys {
		keys[slot] = r.keyOfSlot(uint16(slot))
	}
	secondKeyInSlot := func(i int) []string { return []string{keys[i] + ":lk-witness"} }
	replies, err := r.tryEach(ctx, "EXISTS", keys, secondKeyInSlot)
	if err != nil {
		return nil, err
	}
	var migrating []string
	for slot, reply := range replies {
		if refusal, _ := reply.(error); script.IsSlotMoving(refusal) {
			migrating = append(migrating, keys[slot])
		}
	}
	return migrating, nil
}
