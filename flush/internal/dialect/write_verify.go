package dialect

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An UPDATE can succeed without storing its values, for example if a trigger skips the row. A consumed entry would then
// be lost, because it is deleted from Redis after the commit. This file detects that, and returns ErrSkipped.
//
// The number of affected rows is usually proof enough. However, a BEFORE UPDATE trigger can discard values in a row
// that still counts as affected. plan.triggers records the two ways:
//
//   - usesOldRow: the trigger may keep the whole old row, as with RETURN OLD.
//   - restoredColumns: it may keep the old values of these columns, as with SET NEW.views = OLD.views.

// verifyUpdateCount checks that no update was lost. before holds the stored rows as they were before the update. It
// only reads the rows back if the count doesn't prove that all were updated:
//
//	Affected rows       Proof?
//	as expected         yes, unless a trigger may discard values
//	more than expected  likewise, but only with a unique index
//	fewer               no
func (w *writer) verifyUpdateCount(ctx context.Context, rows, before [][]any, count updateCount) error {
	p := w.plan
	hasUniqueIndex := p.isUnique
	expected := count.sent
	countsOnlyChanges := p.server.facts().countsOnlyChanges
	if countsOnlyChanges && hasUniqueIndex {
		// MySQL doesn't count a row that keeps its values, so expect at least those that a merge must change. For
		// example, adding 5 changes a row, but adding 0 doesn't.
		expected = p.countChangedByMerge(rows, before)
	}

	// Without a unique index, a higher count could come from duplicates, and hide a skipped row.
	allCounted := count.affected == expected || (count.affected > expected && hasUniqueIndex)
	if allCounted && !p.triggers.mayDiscardValues() {
		return nil
	}

	// A low count only points to a skipped row if the database counts unchanged rows too.
	countIsShort := count.affected < expected && !countsOnlyChanges
	return w.confirmUpdates(ctx, unconfirmedUpdate{
		sent:        rows,
		before:      before,
		maySkipRows: p.triggers.usesOldRow || countIsShort,
	})
}

// An unconfirmedUpdate is an update whose number of affected rows doesn't prove that it took effect.
type unconfirmedUpdate struct {
	sent        [][]any
	before      [][]any // the stored row for each of sent, before the update
	maySkipRows bool    // the database may have skipped whole rows
}

// An updatedRow is one row of an unconfirmedUpdate that has been read back.
type updatedRow struct {
	sent         []any
	before       []any
	after        []any // nil if the row wasn't found
	seemsSkipped bool  // the database may have skipped whole rows, and this one is the same as before
}

// confirmUpdates reads updated rows back, and returns ErrSkipped if a column that should have changed did not. It
// overwrites non-key values in update.before.
//
// It first finds the columns that kept their old values. Both sides of that comparison were read from the database,
// so it is exact: isSameStored for a value, and IsSameRow for a row. confirmValues then compares those columns with
// the sent values, which the database may format differently.
func (w *writer) confirmUpdates(ctx context.Context, update unconfirmedUpdate) error {
	after, err := w.lookUpRows(ctx, update.sent, updateLock)
	if err != nil {
		return err
	}

	// want gets the sent values that seem to be missed, and have keeps the stored values in their place. All other
	// non-key columns become nil in both, so that they compare as equal. If a trigger restores the last column:
	//
	//	before {7, "a", 1}, sent {7, "b", 2}, after {7, "b", 1}: want {7, nil, 2}, have {7, nil, 1}
	want := make([][]any, len(update.sent))
	have := update.before[:len(update.sent)]
	for n, sent := range update.sent {
		row := updatedRow{
			sent:         sent,
			before:       update.before[n],
			after:        after[n],
			seemsSkipped: update.maySkipRows && IsSameRow(update.before[n], after[n]),
		}
		want[n] = slices.Clone(row.before)
		for i := len(w.plan.table.Key); i < len(sent); i++ {
			missed, err := w.plan.seemsMissed(&row, i)
			if err != nil {
				return err
			}
			if missed {
				want[n][i] = sent[i]
			} else {
				want[n][i] = nil
				have[n][i] = nil
			}
		}
	}
	return w.confirmValues(ctx, want, have)
}

// seemsMissed reports whether column i has kept its old value although the update should have changed it. A missed
// delta can't be a matter of formatting, so it is reported as ErrSkipped immediately.
func (p *plan) seemsMissed(row *updatedRow, i int) (bool, error) {
	// Only a surviving old value counts as evidence of a lost update, and a row that wasn't found has none.
	if row.after == nil {
		return false, nil
	}

	column := &p.columns[i]
	keptOldValue := isSameStored(row.before[i], row.after[i])
	if !keptOldValue || !column.isChangedBy(row.before[i], row.sent[i]) {
		return false, nil
	}
	if column.Merge.Accumulates() {
		return false, fmt.Errorf("%w: %s was not added to the column %q of the row %s",
			ErrSkipped, value.Show(row.sent[i]), column.Name, p.showKey(row.sent))
	}
	return p.mustHaveChanged(row, i), nil
}

// mustHaveChanged reports whether an old value in column i indicates a lost update. Usually it doesn't, because a
// trigger may legitimately turn the new value into the old one, for example by lowercasing it.
func (p *plan) mustHaveChanged(row *updatedRow, i int) bool {
	isComputed := p.columns[i].Merge.Computes() // as with add or max
	isRestoredByTrigger := slices.Contains(p.triggers.restoredColumns, i)
	return isComputed || isRestoredByTrigger || row.seemsSkipped
}

// confirmValues returns ErrSkipped unless want and have are equal apart from formatting.
func (w *writer) confirmValues(ctx context.Context, want, have [][]any) error {
	p := w.plan
	if err := w.db.IgnoreFormatDifferences(ctx, w.tx, p.table, want, have); err != nil {
		return err
	}

	// Values that differed only in formatting are identical now, so an exact comparison is enough.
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
