package dialect

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// deleteParents deletes all rows of the parents, except those that the writer has set for another parent.
func (w *writer) deleteParents(ctx context.Context, parents [][]any) error {
	p := w.plan
	// A key that its column would change has no row, and must not delete the row of another key.
	parents = slices.DeleteFunc(slices.Clone(parents), func(key []any) bool { return p.checkValues([][]any{key}) != nil })
	if len(parents) > 0 && len(parents[0]) < len(p.table.Key) {
		return w.deleteRows(ctx, parents, math.MaxInt)
	}
	anyVersion := &writer{db: w.db, tx: w.tx, plan: p}
	return anyVersion.deleteRows(ctx, parents, len(parents))
}

// deleteSurplus deletes the rows of the replaced parents that the writer has not set, and that are not among the
// wanted rows. It returns the keys of all that it has looked at.
func (w *writer) deleteSurplus(ctx context.Context, replaced, wanted [][]any) (untouched [][]any, err error) {
	p := w.plan
	untouched, err = readRows(ctx, w.tx, p.onlyKeys, replaced, w.version, math.MaxInt)
	if err != nil || len(untouched) == 0 {
		return nil, err
	}
	surplus, err := w.findSurplus(ctx, untouched, wanted)
	if err != nil {
		return nil, err
	}
	if p.isVersioned && len(surplus) == len(untouched) { // naming the parents deletes the same rows, and is faster
		return untouched, w.deleteRows(ctx, replaced, len(surplus))
	}
	// A row with NULL in its key belongs to no element.
	surplus = slices.DeleteFunc(surplus, func(key []any) bool { return slices.Contains(key, nil) })
	return untouched, w.deleteRows(ctx, surplus, len(surplus))
}

// findSurplus returns the untouched keys that no wanted row has. The database compares the keys, because a column may
// format one in its own way. A row with an old version may still be wanted: it is unchanged, or a trigger has skipped its update.
func (w *writer) findSurplus(ctx context.Context, untouched, wanted [][]any) ([][]any, error) {
	p := w.plan
	if len(p.withoutKeysOf(untouched, wanted)) == 0 {
		return nil, nil
	}
	if p.isVersioned {
		if !p.hasTriggers() && !w.hasUnchangedRows && len(p.withoutKeysOf(untouched, wanted)) == len(untouched) {
			return untouched, nil
		}
		found, err := w.findRows(ctx, p.withVersion, wanted)
		if err != nil {
			return nil, err
		}
		_, _, unfound := splitByStored(wanted, found)
		surplus := p.withoutKeysOf(untouched, slices.DeleteFunc(found, func(row []any) bool { return row == nil || w.hasVersion(row) }))
		if len(surplus) == 0 || len(unfound) == 0 || !p.hasTriggers() || !(w.hasSkippedRows || p.hasTrait(updateTrigger)) {
			return surplus, nil
		}
		return w.withoutTidiedRows(ctx, surplus, unfound)
	}
	surplus := p.withoutKeysOf(untouched, wanted)
	found, err := w.findRows(ctx, p.onlyKeys, p.withoutKeysOf(wanted, untouched))
	return p.withoutKeysOf(surplus, slices.DeleteFunc(found, func(row []any) bool { return row == nil })), err
}

// withoutTidiedRows removes from surplus the rows that belong to unfound ones: one trigger has tidied their keys, and
// another one has skipped or undone their update. Only a trial shows which they are. It deletes the surplus, writes the unfound
// rows, looks which keys are back, and undoes all that.
func (w *writer) withoutTidiedRows(ctx context.Context, surplus, unfound [][]any) ([][]any, error) {
	p := w.plan
	if _, err := w.tx.ExecContext(ctx, setSavepoint); err != nil {
		return nil, err
	}
	if _, err := p.server.deleteRows(ctx, w.tx, p, surplus, w.version); err != nil {
		return nil, err
	}
	if _, err := w.upsertKeepingIDs(ctx, unfound); err != nil {
		return nil, err
	}
	back, err := w.findRows(ctx, p.withVersion, surplus)
	if err != nil {
		return nil, err
	}
	back = slices.DeleteFunc(back, func(row []any) bool { return row == nil || !w.hasVersion(row) })
	return p.withoutKeysOf(surplus, back), w.undoAttempt(ctx, nil)
}

// deleteRows deletes the rows whose keys begin with one of parents, except those that the writer has set.
// There are at most maxRows of them.
func (w *writer) deleteRows(ctx context.Context, parents [][]any, maxRows int) error {
	if maxRows == 0 {
		return nil
	}
	count, err := w.plan.server.deleteRows(ctx, w.tx, w.plan, parents, w.version)
	if err != nil || count >= int64(maxRows) {
		return err
	}
	left, err := w.plan.server.findUndeletable(ctx, w.tx, w.plan.onlyKeys, parents, w.version)
	if err == nil && left != nil {
		return fmt.Errorf("%w: the row %s was not deleted", ErrSkipped, w.plan.showKey(left))
	}
	return err
}
