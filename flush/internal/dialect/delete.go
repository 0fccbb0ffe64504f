package dialect

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// Rows are deleted for two reasons. If the set tags:7 is deleted in Redis, deleteParents removes all rows of parent 7.
// If the set only loses members, deleteSurplus removes the rows of those members. The difficulty is that a column or
// trigger can reformat a key, which makes a wanted row look like surplus.

// deleteParents deletes all rows of the parents, except rows that were just written for another parent that the
// database treats as equal, such as Ann and ann.
func (w *writer) deleteParents(ctx context.Context, parents [][]any) error {
	p := w.plan
	// A key that its column would alter has no row, and could match the row of another key.
	parents = slices.DeleteFunc(slices.Clone(parents), func(key []any) bool { return p.checkValues([][]any{key}) != nil })
	areKeyPrefixes := len(parents) > 0 && len(parents[0]) < len(p.table.Key)
	if areKeyPrefixes {
		return w.deleteRows(ctx, parents, math.MaxInt)
	}
	// Each parent is a complete key, so it has at most one row, which is deleted regardless of its version.
	anyVersion := &writer{db: w.db, tx: w.tx, plan: p, version: noVersion}
	return anyVersion.deleteRows(ctx, parents, len(parents))
}

// deleteRows deletes the rows of the parents, except those just written. maxRows is an upper bound on their
// number. If fewer are deleted, it checks whether a row-level security policy protected one.
func (w *writer) deleteRows(ctx context.Context, parents [][]any, maxRows int) error {
	if maxRows == 0 {
		return nil
	}
	count, err := w.plan.server.deleteRows(ctx, w.tx, w.plan, parents, w.version)
	if err != nil {
		return err
	}
	if count >= int64(maxRows) {
		return nil
	}
	left, err := w.plan.server.findUndeletable(ctx, w.tx, w.plan.keyPlan, parents, w.version)
	if err != nil {
		return err
	}
	if left != nil {
		return fmt.Errorf("%w: the row %s was not deleted", ErrSkipped, w.plan.showKey(left))
	}
	return nil
}
