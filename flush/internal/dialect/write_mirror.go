package dialect

import (
	"context"
	"fmt"
	"slices"
)

// writeMirrorRows upserts the rows of a mirror. If too few rows are affected and no trigger explains it, it checks
// whether the database treated two keys as equal.
func (w *writer) writeMirrorRows(ctx context.Context, rows [][]any) error {
	p := w.plan
	count, err := w.upsertKeepingIDs(ctx, rows)
	if err != nil {
		return err
	}
	w.hasSkippedRows = count < int64(len(rows))
	if !w.hasSkippedRows || p.hasTriggers() {
		return nil
	}
	if p.server.facts().countsOnlyChanges && !p.isVersioned {
		return nil // the uncounted rows may simply be unchanged
	}
	stored, err := w.findRows(ctx, p.keyPlan, rows)
	if err != nil {
		return err
	}
	if missing := splitByStored(rows, stored).missing; len(missing) > 0 {
		return fmt.Errorf("%w: the row %s is missing; the database may treat its key as equal to another key", ErrSkipped, p.showKey(missing[0]))
	}
	return nil
}

// upsertKeepingIDs upserts rows, and returns the number of affected rows. An upsert evaluates column defaults even
// for an existing row, which would waste sequence values, so existing rows are sent with their stored IDs.
func (w *writer) upsertKeepingIDs(ctx context.Context, rows [][]any) (int64, error) {
	p := w.plan
	if p.planWithIDs == nil {
		return p.server.insertRows(ctx, w.tx, p, rows, w.version, updateOnConflict)
	}
	ids, err := w.findRows(ctx, p.idPlan, rows)
	if err != nil {
		return 0, err
	}
	var existing, added [][]any
	for i, row := range rows {
		if ids[i] == nil {
			added = append(added, row)
		} else {
			existing = append(existing, slices.Concat(row, ids[i][len(p.table.Key):]))
		}
	}
	updated, err := p.server.insertRows(ctx, w.tx, p.planWithIDs, existing, w.version, updateOnConflict)
	if err != nil {
		return 0, err
	}
	inserted, err := p.server.insertRows(ctx, w.tx, p, added, w.version, updateOnConflict)
	if err != nil {
		return 0, err
	}
	return updated + inserted, nil
}
