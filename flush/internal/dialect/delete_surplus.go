package dialect

import (
	"context"
	"math"
	"slices"
)

// deleteSurplus deletes the rows of entries that were removed from a Redis key, such as former members of a set.
// replaced lists the parents, and wanted lists all rows that they should keep.
//
// The candidates for deletion are the untouched rows: those that don't have this transaction's version, or all of the
// parents' rows in an unversioned table. deleteSurplus returns their keys, even if a row-level security policy
// protects one of them (ErrSkipped).
func (w *writer) deleteSurplus(ctx context.Context, replaced, wanted [][]any) (untouched [][]any, err error) {
	p := w.plan
	untouched, err = readRows(ctx, w.tx, p.keyPlan, replaced, w.version, math.MaxInt)
	if err != nil {
		return nil, err
	}
	if len(untouched) == 0 {
		return nil, nil
	}
	surplus, err := w.findSurplus(ctx, untouched, wanted)
	if err != nil {
		return nil, err
	}
	if p.isVersioned && len(surplus) == len(untouched) { // deleting by parent is equivalent, and faster
		return untouched, w.deleteRows(ctx, replaced, len(surplus))
	}
	// A row with NULL in its key can't have come from Redis, so it is kept.
	surplus = slices.DeleteFunc(surplus, func(key []any) bool { return slices.Contains(key, nil) })
	return untouched, w.deleteRows(ctx, surplus, len(surplus))
}

// findSurplus returns the untouched keys that match no wanted row. Keys that differ in Go are compared again by the
// database, because a column may reformat them.
func (w *writer) findSurplus(ctx context.Context, untouched, wanted [][]any) ([][]any, error) {
	p := w.plan
	candidates := p.withoutKeysOf(untouched, wanted)
	if len(candidates) == 0 {
		return nil, nil
	}
	if p.isVersioned {
		// If every wanted row got the new version, the version alone identifies the surplus.
		allRewritten := !p.hasTriggers() && !w.hasUnchangedRows && len(candidates) == len(untouched)
		if allRewritten {
			return untouched, nil
		}
		return w.findVersionedSurplus(ctx, untouched, wanted)
	}
	// A wanted key that wasn't among those read may be stored in another format. Look it up to get the stored key,
	// which must not be deleted. findRows returns nil for a key that has no row.
	reformatted, err := w.findRows(ctx, p.keyPlan, p.withoutKeysOf(wanted, untouched))
	if err != nil {
		return nil, err
	}
	reformatted = slices.DeleteFunc(reformatted, func(row []any) bool { return row == nil })
	return p.withoutKeysOf(candidates, reformatted), nil
}

// findVersionedSurplus handles the case where a wanted row may still have an old version, because it was unchanged or
// a trigger skipped its update.
func (w *writer) findVersionedSurplus(ctx context.Context, untouched, wanted [][]any) ([][]any, error) {
	p := w.plan
	stored, err := w.findRows(ctx, p.versionPlan, wanted)
	if err != nil {
		return nil, err
	}
	notFound := splitByStored(wanted, stored).missing
	oldButWanted := slices.DeleteFunc(stored, func(row []any) bool { return row == nil || w.hasVersion(row) })
	surplus := p.withoutKeysOf(untouched, oldButWanted)

	// A wanted row can have kept its old version if a write was seen to be skipped, or if an update trigger may have
	// undone it.
	triggerMaySkip := p.hasTriggers() && (w.hasSkippedRows || p.hasTrait(updateTrigger))
	mayBeSameRows := len(surplus) > 0 && len(notFound) > 0 // a wanted row may be stored under a normalized key
	if mayBeSameRows && triggerMaySkip {
		return w.withoutNormalizedRows(ctx, surplus, notFound)
	}
	return surplus, nil
}

// withoutNormalizedRows removes wanted rows that only look like surplus: one trigger normalized their keys, and
// another skipped or undid their update.
//
// Only a trial can identify them. It deletes the surplus, writes the rows that weren't found, checks which keys
// reappear, and rolls back.
func (w *writer) withoutNormalizedRows(ctx context.Context, surplus, notFound [][]any) ([][]any, error) {
	p := w.plan
	if _, err := w.tx.ExecContext(ctx, setSavepoint); err != nil {
		return nil, err
	}
	if _, err := p.server.deleteRows(ctx, w.tx, p, surplus, w.version); err != nil {
		return nil, err
	}
	if _, err := w.upsertKeepingIDs(ctx, notFound); err != nil {
		return nil, err
	}
	reappeared, err := w.findRows(ctx, p.versionPlan, surplus)
	if err != nil {
		return nil, err
	}
	reappeared = slices.DeleteFunc(reappeared, func(row []any) bool { return row == nil || !w.hasVersion(row) })
	if err := w.rollBackAttempt(ctx, nil); err != nil {
		return nil, err
	}
	return p.withoutKeysOf(surplus, reappeared), nil
}
