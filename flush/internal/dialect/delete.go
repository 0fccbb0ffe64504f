package dialect

import (
	"context"
	"fmt"
	"math"
	"slices"
)

// Rows are deleted for two reasons. If the set tags:7 is deleted in Redis, deleteParents removes all rows of parent 7.
// If the set only loses members, deleteSurplus removes the rows of those members. Both end in deleteRows.

// deleteParents deletes all rows of the parents.
func (w *writer) deleteParents(ctx context.Context, parents [][]any) error {
	// Skip keys that the table can't store. If a column trims "ann " to "ann", the DELETE could hit another key's row.
	parents = slices.DeleteFunc(slices.Clone(parents), w.plan.wouldAlterKey)
	if len(parents) == 0 {
		return nil
	}

	// With a primary key such as (user, tag), a parent has any number of rows. Those that this transaction wrote are
	// kept: in a case-insensitive column, deleting tags:Ann would otherwise remove the new rows of tags:ann.
	if len(parents[0]) < len(w.plan.table.Key) {
		return w.deleteRows(ctx, parents, math.MaxInt)
	}

	// The parent is the whole primary key. Delete its one row, even if this transaction wrote it.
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
