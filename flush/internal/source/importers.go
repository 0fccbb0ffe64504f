package source

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// An importer is a cluster node that is receiving its first hash slot. It already holds keys, but clients
// don't list it as a primary yet, so a scan of the primaries misses those keys.
//
// While a slot migrates, its owner redirects requests for missing keys to the receiving node. A made-up key
// in that slot (a routing key) is therefore the way to reach an importer.

// importerCache holds the result of findImporters for one fingerprint. A fingerprint consists of the cluster's slot
// ranges, and each primary's run ID and counts of commands that move keys.
type importerCache struct {
	fingerprint *fingerprint
	keys        []string
}

// findImporters returns a routing key for each importer. The search probes every slot, so its result is
// cached until the cluster's fingerprint changes.
func (r *Redis) findImporters(ctx context.Context, current *fingerprint) ([]string, error) {
	knowsAllPrimaries := current.ranges != nil
	hasMigratedKeys := slices.ContainsFunc(current.primaries, func(m flushstate.Migrations) bool { return m.HasSent })
	if !knowsAllPrimaries || !hasMigratedKeys {
		return nil, nil
	}

	cached := r.importers.Load()
	if cached != nil && cached.fingerprint.isUnchanged(current) {
		return cached.keys, nil
	}

	keys, err := r.probeImporters(ctx, current.primaries)
	if err != nil {
		return nil, err
	}
	r.importers.Store(&importerCache{fingerprint: current, keys: keys})
	return keys, nil
}

// probeImporters returns a routing key for each node that is importing a slot and is not one of the primaries.
func (r *Redis) probeImporters(ctx context.Context, primaries []flushstate.Migrations) ([]string, error) {
	routingKeys, err := r.probeMigratingSlots(ctx)
	if err != nil {
		return nil, err
	}

	seenRunIDs := make(map[string]bool)
	for _, primary := range primaries {
		seenRunIDs[primary.RunID] = true
	}

	var importerKeys []string
	for _, key := range routingKeys {
		// The key is missing, so the node that is receiving its slot responds.
		info, err := r.ReadInfo(ctx, key, "server")
		if err != nil {
			return nil, err
		}
		runID := flushstate.ParseMigrations(info).RunID
		if !seenRunIDs[runID] {
			seenRunIDs[runID] = true
			importerKeys = append(importerKeys, key)
		}
	}
	return importerKeys, nil
}

// probeMigratingSlots returns a routing key for each migrating slot. It asks for two missing keys in every slot, which a
// cluster rejects during a migration.
func (r *Redis) probeMigratingSlots(ctx context.Context) ([]string, error) {
	keys := make([]string, script.Slots)
	for slot := range keys {
		keys[slot] = r.keyOfSlot(uint16(slot))
	}

	secondKeyInSlot := func(slot int) []string { return []string{keys[slot] + ":lk-witness"} }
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
