package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A difference is expected if its key or entry is dirty or parked, or if the worker drops it on purpose. The
// comparisons of whole keys and of entries share these helpers to detect and count such outcomes.

// keyStates returns the state of each Redis key. A key also counts as dirty while it is in the mapping's
// Changed set, in which the application lists the keys that it has changed.
func (v *verifier) keyStates(ctx context.Context, keys []string) ([]ledger.KeyState, error) {
	if !v.route.HasChangedSet() {
		return v.Job.Ledger.KeyStates(ctx, keys)
	}

	// Keys move from the Changed set to the dirty set, so reading in that order can't miss one.
	inChangedSet, err := v.Job.FindInChangedSet(ctx, v.route, keys)
	if err != nil {
		return nil, err
	}
	states, err := v.Job.Ledger.KeyStates(ctx, keys)
	if err != nil {
		return nil, err
	}

	for i := range min(len(states), len(inChangedSet)) {
		if inChangedSet[i] {
			states[i].Marked = true
		}
	}
	return states, nil
}

// findDirty reports for each of the given Redis keys whether it is dirty.
func (v *verifier) findDirty(ctx context.Context, keys []string) (map[string]bool, error) {
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return nil, err
	}

	dirty := make(map[string]bool)
	for i, state := range states {
		dirty[keys[i]] = state.Marked
	}
	return dirty, nil
}

// findParked returns the set of the given entry names that are parked.
func (v *verifier) findParked(ctx context.Context, names []string) (map[string]bool, error) {
	entries, err := v.Job.Ledger.GetParked(ctx, names)
	if err != nil {
		return nil, err
	}

	parked := make(map[string]bool)
	for _, p := range entries {
		parked[ledger.ParkedName(p.Key, p.Entry)] = true
	}
	return parked, nil
}

// tallyDropped counts the changes that a worker drops because a foreign key refers to a missing parent row. It
// returns the others, reduced to the table rows that have their parents.
func (v *verifier) tallyDropped(ctx context.Context, changes []batch.Change) (kept []batch.Change) {
	if !v.route.DropsMissingParents || len(changes) == 0 {
		return changes
	}

	// If a foreign key can't be checked, the parent is assumed to exist, so the row is compared.
	missingParents, _ := v.Sink.FindMissingParents(ctx, changes)
	for i, change := range changes {
		all := change.TableRows()
		withParent := missingParents[i].RowsWithParents(all)
		switch len(withParent) {
		case len(all):
			kept = append(kept, change)
		case 0:
			v.result.Dropped++
		default:
			change.Set = withParent // Set holds the rows of a change that has several
			kept = append(kept, change)
		}
	}
	return kept
}

// countSame counts a key or entry that has no difference. If it has no stored row, and its mapping discards updates to
// missing rows, it counts as dropped instead.
func (v *verifier) countSame(stored [][]any) {
	if v.isStream() {
		return // compareStreams counts whole streams
	}
	if len(stored) == 0 && v.route.DropsWithoutRow {
		v.result.Dropped++
	} else {
		v.result.Same++
	}
}

// addDifferences adds examples to the result, up to VerifyOptions.Differences.
func (v *verifier) addDifferences(examples ...Difference) {
	room := max(0, v.opts.Differences-len(v.result.Differences))
	v.result.Differences = append(v.result.Differences, lists.Head(examples, room)...)
}
