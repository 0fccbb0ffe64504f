package dialect

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// Rows are deleted for two reasons. If the set tags:7 is deleted in Redis, deleteParents removes all rows of parent 7.
// If the set only loses members, deleteSurplus removes the rows of those members. Both end in deleteRows.

// deleteParents deletes all rows of the parents, except rows that were just written for another parent that the
// database treats as equal, such as Ann and ann.
func (w *writer) deleteParents(ctx context.Context, parents [][]any) error {
	// A key that its column would alter has no row, and could match the row of another key.
	parents = slices.DeleteFunc(slices.Clone(parents), w.plan.wouldAlterKey)
	if len(parents) == 0 {
		return nil
	}

	// A parent that is only a prefix of the primary key can have any number of rows.
	if len(parents[0]) < len(w.plan.table.Key) {
		return w.deleteRows(ctx, parents, math.MaxInt)
	}

	// Each parent is a complete primary key, so it has at most one row, which is deleted whatever its version.
	anyVersion := &writer{db: w.db, tx: w.tx, plan: w.plan, version: noVersion}
	return anyVersion.deleteRows(ctx, parents, len(parents))
}

// wouldAlterKey reports whether the database would silently round, pad or otherwise change a key.
func (p *plan) wouldAlterKey(key []any) bool { return p.checkValues([][]any{key}) != nil }

// deleteRows deletes the rows of the parents, except those just written. maxRows is an upper bound on their
// number. If fewer are deleted, it checks whether a row-level security policy protected one.
func (w *writer) deleteRows(ctx context.Context, parents [][]any, maxRows int) error {
	if maxRows == 0 {
		return nil
	}

	deleted, err := w.plan.server.deleteRows(ctx, w.tx, w.plan, parents, w.version)
	if err != nil {
		return err
	}
	if deleted >= int64(maxRows) {
		return nil
	}

	protectedRow, err := w.plan.server.findUndeletable(ctx, w.tx, w.plan.keyPlan, parents, w.version)
	if err != nil {
		return err
	}
	if protectedRow != nil {
		return fmt.Errorf("%w: the row %s was not deleted", ErrSkipped, w.plan.showKey(protectedRow))
	}
	return nil
}
