package dialect

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// verifyUpdateCount checks that no update was lost, given that count rows were affected out of those sent. It only
// reads the rows back if the count doesn't prove that all were updated.
func (w *writer) verifyUpdateCount(ctx context.Context, rows, before [][]any, count, sent int64) error {
	p := w.plan
	expected := sent
	countsOnlyChanges := p.server.facts().countsOnlyChanges
	if countsOnlyChanges && p.isUnique {
		// This database doesn't count a row that keeps its values, so expect only those that a merge must change.
		expected = p.countChangedByMerge(rows, before)
	}
	// Without a unique index, a higher count could come from duplicates, and hide a skipped row.
	allCounted := count == expected || (count > expected && p.isUnique)
	if allCounted && !p.triggers.mayDiscardValues() {
		return nil
	}
	// A whole update may have been skipped if a trigger can return the old row, or if the count is too low although it
	// includes unchanged rows.
	maySkipRows := p.triggers.usesOldRow || (count < expected && !countsOnlyChanges)
	return w.confirmUpdates(ctx, rows, before, maySkipRows)
}

// confirmUpdates reads updated rows back, and returns ErrSkipped if a column that should have changed did not. It
// overwrites non-key values in before.
//
// A column that the database merges, as with add or max, is always checked. For other columns, a trigger may
// legitimately turn the new value into the old one, for example by lowercasing it. They are only checked if a trigger
// restores their old value, or if the whole row may have been skipped.
func (w *writer) confirmUpdates(ctx context.Context, rows, before [][]any, maySkipRows bool) error {
	p := w.plan
	after, err := w.lookUpRows(ctx, rows, updateLock)
	if err != nil {
		return err
	}
	// want and have collect the sent and stored values of the columns that seem to have missed a change. These may
	// differ only in formatting, so confirmValues makes the final decision.
	want := make([][]any, len(rows))
	have := make([][]any, len(rows))
	for n, row := range rows {
		want[n] = slices.Clone(before[n])
		have[n] = before[n]
		rowSkipped := maySkipRows && IsSameRow(before[n], after[n])
		for i := len(p.table.Key); i < len(row); i++ {
			c := &p.columns[i]
			keptOldValue := after[n] != nil && isSameStored(before[n][i], after[n][i])
			missedChange := keptOldValue && c.isChangedBy(before[n][i], row[i])
			mustChange := c.Merge.Computes() || rowSkipped || slices.Contains(p.triggers.restoredColumns, i)
			switch {
			case missedChange && c.Merge.Accumulates():
				return fmt.Errorf("%w: %s was not added to the column %q of the row %s", ErrSkipped, value.Show(row[i]), c.Name, p.showKey(row))
			case missedChange && mustChange:
				want[n][i] = row[i]
			default:
				want[n][i] = nil // excludes the column from the comparison
				have[n][i] = nil
			}
		}
	}
	return w.confirmValues(ctx, want, have)
}

// confirmValues returns ErrSkipped unless want and have are equal apart from formatting.
func (w *writer) confirmValues(ctx context.Context, want, have [][]any) error {
	p := w.plan
	if err := w.db.IgnoreFormatDifferences(ctx, w.tx, p.table, want, have); err != nil {
		return err
	}
	for n, row := range want {
		for i := len(p.table.Key); i < len(row); i++ {
			if !value.Equal(row[i], have[n][i]) {
				return fmt.Errorf("%w: the column %q of the row %s still has %s instead of %s",
					ErrSkipped, p.columns[i].Name, p.showKey(row), value.Show(have[n][i]), value.Show(row[i]))
			}
		}
	}
	return nil
}
