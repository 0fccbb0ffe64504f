package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// After HDEL cart:7 hat, the hat's row remains until the next flush, and a load must not restore the entry from it.
// Nothing records which entries were removed, so all that are missing from a Redis key with unflushed changes count.

// keepsRemovals reports whether the load leaves pending removals to a worker, which will delete their rows. It is also
// true for a mapping that only shares its Redis keys with one that deletes.
func (t *tableLoader) keepsRemovals() bool {
	if t.halted || t.opts.Prefer != noPreference {
		return false
	}
	var plainChange ledger.Mark
	return t.route.DeletesRowsOf(plainChange) && slices.ContainsFunc(t.route.Family, t.isRunning)
}

func (l *loader) isRunning(r *route.Route) bool { return slices.Contains(l.opts.Running, r) }

// skipRemovedItems counts the missing items that the application has removed as kept, and returns the others.
func (t *tableLoader) skipRemovedItems(ctx context.Context, missing []*unit) ([]*unit, error) {
	// The load's own writes look like unflushed changes, so each key is checked once, before any mapping writes to it.
	unchecked := slices.DeleteFunc(lists.Distinct(namesOf(missing)), func(key string) bool {
		_, isChecked := t.unflushed[key]
		return isChecked
	})
	for keys := range slices.Chunk(unchecked, source.MaxKeys) {
		if err := t.recordUnflushed(ctx, keys); err != nil {
			return nil, err
		}
	}
	if !t.route.DeletesEntries || !t.isRunning(t.route) {
		return missing, nil
	}

	toCreate := slices.DeleteFunc(slices.Clone(missing), func(u *unit) bool { return t.unflushed[u.redisKey()] })
	t.result.Kept += len(missing) - len(toCreate)
	return toCreate, nil
}

// recordUnflushed records whether each Redis key is dirty, or has a change that the next scan will find. A key that
// has disappeared without a mark doesn't count, because Redis may have lost it.
func (t *tableLoader) recordUnflushed(ctx context.Context, keys []string) error {
	if t.verifier.isScanned() {
		current, err := t.verifier.computeDigests(ctx, keys)
		if err != nil {
			return err
		}
		recorded, err := t.verifier.readRecordedDigests(ctx, keys)
		if err != nil {
			return err
		}
		for i, key := range keys {
			// Without a recorded digest, the key was never flushed, so its rows don't come from removed entries.
			hasBoth := current[i] != "" && recorded[i] != ""
			t.unflushed[key] = hasBoth && !matchesRecordedDigest(current[i], recorded[i])
		}
	}

	states, err := t.verifier.keyStates(ctx, keys)
	if err != nil {
		return err
	}
	for i, key := range keys {
		t.unflushed[key] = t.unflushed[key] || states[i].Marked
	}
	return nil
}
