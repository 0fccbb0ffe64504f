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
	primaries []flushstate.Migrations
	isMoving  bool // the job's own slot is migrating; set only by readOwnFingerprint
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
	if r.job.OutsideKey == "" {
		return true
	}
	for _, p := range patterns {
		if core.HashTag(p.Literals[0]) != core.HashTag(r.job.OwnKey) {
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
	keys := lists.Map(script.LastSlots(f.ranges), r.keyOfSlot)
	if len(keys) == 0 {
		keys = []string{r.job.OwnKey}
	}
	f.primaries, _ = MapConcurrently(keys, func(key string) (flushstate.Migrations, error) {
		info, _ := r.ReadInfo(ctx, key, "server", "commandstats") // the scan reports a server that is down
		return flushstate.ParseMigrations(info), nil
	})
	return f
}

// keyOfSlot returns a key name that routes a request to a hash slot. The key never exists. Its name ends like that of a
// canary key, so that the same ACL rule covers both.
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
	keys := make([]string, script.Slots)
	for slot := range keys {
		keys[slot] = r.keyOfSlot(uint16(slot))
	}
	// Ask for two missing keys in each slot. A cluster rejects such a request while the slot is migrating.
	replies, err := r.tryEach(ctx, "EXISTS", keys, func(i int) []string { return []string{keys[i] + ":lk-witness"} })
	if err != nil {
		return nil, err
	}
	found := &importerCache{fingerprint: f}
	known := slices.Clone(f.primaries)
	for slot, reply := range replies {
		refusal, _ := reply.(error)
		if !script.IsSlotMoving(refusal) {
			continue
		}
		info, err := r.ReadInfo(ctx, keys[slot], "server")
		if err != nil {
			return nil, err
		}
		importer := flushstate.ParseMigrations(info)
		if !slices.ContainsFunc(known, func(m flushstate.Migrations) bool { return m.RunID == importer.RunID }) {
			known = append(known, importer)
			found.keys = append(found.keys, keys[slot])
		}
	}
	r.importers.Store(found)
	return found.keys, nil
}
