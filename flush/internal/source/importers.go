package source

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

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
