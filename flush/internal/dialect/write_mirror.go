package dialect

import (
	"context"
	"fmt"
	"slices"
)

// setWholeRows writes the rows of a mirror. If the database counts too few and no trigger can be the cause, a column
// may have taken two keys as equal.
func (w *writer) setWholeRows(ctx context.Context, rows [][]any) error {
	p := w.plan
	count, err := w.upsertKeepingIDs(ctx, rows)
	w.hasSkippedRows = count < int64(len(rows))
	if err != nil || !w.hasSkippedRows || p.hasTriggers() || (p.server.facts().countsOnlyChanges && !p.isVersioned) {
		return err
	}
	stored, err := w.findRows(ctx, p.onlyKeys, rows)
	if _, _, missing := splitByStored(rows[:len(stored)], stored); len(missing) > 0 {
		return fmt.Errorf("%w: the row %s is missing; its key's column may take it as equal to another one", ErrSkipped, p.showKey(missing[0]))
	}
	return err
}

// upsertKeepingIDs sets rows, and returns the database's count of them. An upsert computes the defaults of a
// row before it finds that the row exists. So existing rows are sent with the ids that they have.
func (w *writer) upsertKeepingIDs(ctx context.Context, rows [][]any) (int64, error) {
	p := w.plan
	if p.withIDs == nil {
		return p.server.insertRows(ctx, w.tx, p, rows, w.version, changeRow)
	}
	ids, err := w.findRows(ctx, p.onlyIDs, rows)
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
	updated, err := p.server.insertRows(ctx, w.tx, p.withIDs, existing, w.version, changeRow)
	if err != nil {
		return 0, err
	}
	inserted, err := p.server.insertRows(ctx, w.tx, p, added, w.version, changeRow)
	return updated + inserted, err
}
