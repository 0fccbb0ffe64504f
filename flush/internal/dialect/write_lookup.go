package dialect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// lookUpAndWrite locks the rows that exist, inserts the others, and updates the former. It returns what
// lookUpRows has found. If the application inserts one of the rows in between, it starts again.
func (w *writer) lookUpAndWrite(ctx context.Context, rows [][]any) (stored [][]any, err error) {
	p := w.plan
	var refusal error
	for missedBefore := len(rows) + 1; ; {
		stored, err = w.lookUpRows(ctx, rows, p.lookupLock())
		if err != nil {
			return nil, err
		}
		existing, before, missing := splitByStored(rows, stored)
		if len(missing) >= missedBefore {
			return nil, refusal
		}
		if p.table.Write == Update {
			refusal = w.confirmMissing(ctx, missing)
		} else {
			refusal = w.insertMissing(ctx, missing)
		}
		switch {
		case refusal == nil && p.table.onlyInserts():
			p.wasMixed.Store(len(existing) > 0)
			return stored, nil
		case refusal == nil:
			count, err := w.updateLocked(ctx, existing, before)
			p.wasMixed.Store(count < int64(len(rows)))
			return stored, err
		case errors.Is(refusal, ErrSkipped) && p.table.Write != Update:
			return nil, refusal
		}
		if err := w.undoAttempt(ctx, refusal); err != nil {
			return nil, err
		}
		missedBefore = len(missing)
	}
}

func splitByStored(rows, stored [][]any) (existing, before, missing [][]any) {
	for i, row := range rows {
		if stored[i] == nil {
			missing = append(missing, row)
		} else {
			existing, before = append(existing, row), append(before, stored[i])
		}
	}
	return existing, before, missing
}

// lookUpRows returns for each of rows the table's row with its key, or nil. The database compares the keys.
func (w *writer) lookUpRows(ctx context.Context, rows [][]any, lock rowLock) ([][]any, error) {
	return lookUpRows(ctx, w.tx, w.plan, rows, lock, math.MaxInt)
}

// confirmMissing returns an error if one of the rows exists, but a policy has kept it from being locked.
func (w *writer) confirmMissing(ctx context.Context, rows [][]any) error {
	if !w.plan.hasTrait(rowPolicy) {
		return nil
	}
	stored, err := w.lookUpRows(ctx, rows, shareLock)
	if existing, _, _ := splitByStored(rows, stored); err == nil && len(existing) > 0 {
		return fmt.Errorf("%w: this user may read the row %s, but not update it", ErrSkipped, w.plan.showKey(existing[0]))
	}
	return err
}

// insertMissing inserts rows. A taken one that the database does not count may have been routed to a child table.
func (w *writer) insertMissing(ctx context.Context, rows [][]any) error {
	count, err := w.insertRows(ctx, rows, refuseRow)
	if err != nil || count >= int64(len(rows)) || !w.plan.table.IsTaken {
		return err
	}
	stored, err := w.lookUpRows(ctx, rows, shareLock)
	if _, _, missing := splitByStored(rows, stored); err == nil && len(missing) > 0 {
		return fmt.Errorf("%w: the row %s is missing", ErrSkipped, w.plan.showKey(missing[0]))
	}
	return err
}

// updateLocked updates rows that are locked with the values before, and returns the database's count.
func (w *writer) updateLocked(ctx context.Context, rows, before [][]any) (count int64, err error) {
	rows = w.plan.omitFilled(rows, before)
	p, setting, values := w.plan, w.plan, rows
	if p.withoutMerges != nil {
		setting = p.withoutMerges
		values, err = p.mergeStored(rows, before)
		if err != nil {
			return 0, err
		}
	}
	count, due, err := w.updateRows(ctx, setting, values)
	if err != nil || !p.table.IsTaken {
		return count, err
	}
	countsOnlyChanges := p.server.facts().countsOnlyChanges
	if countsOnlyChanges && p.isUnique {
		due = p.countMerging(rows, before)
	}
	if !p.mayKeepRows() && (count == due || (count > due && p.isUnique)) {
		return count, nil
	}
	return count, w.confirmUpdates(ctx, rows, before, p.returnsOld || (count < due && !countsOnlyChanges))
}

// confirmUpdates reads the rows of taken values back, and returns an error if a column that had to change is as before. A trigger
// may tidy a value that is set, so such a column counts only if the trigger restores it or may skip whole rows.
func (w *writer) confirmUpdates(ctx context.Context, rows, before [][]any, maySkipRows bool) error {
	p := w.plan
	after, err := w.lookUpRows(ctx, rows, updateLock)
	if err != nil {
		return err
	}
	want, have := make([][]any, len(rows)), make([][]any, len(rows))
	for n, row := range rows {
		want[n], have[n] = slices.Clone(before[n]), before[n]
		isSkipped := maySkipRows && IsSameRow(before[n], after[n])
		for i := len(p.table.Key); i < len(row); i++ {
			c := &p.columns[i]
			isKept := after[n] != nil && isSameStored(before[n][i], after[n][i]) && c.isChangedBy(before[n][i], row[i])
			switch {
			case isKept && c.Merge.Accumulates():
				return fmt.Errorf("%w: %s was not added to the column %q of the row %s", ErrSkipped, value.Show(row[i]), c.Name, p.showKey(row))
			case isKept && (c.Merge.Computes() || isSkipped || slices.Contains(p.restored, i)):
				want[n][i] = row[i]
			default:
				want[n][i], have[n][i] = nil, nil
			}
		}
	}
	return w.confirmValues(ctx, want, have)
}

// confirmValues returns ErrSkipped unless the rows that the table has are the wanted ones, in any format.
func (w *writer) confirmValues(ctx context.Context, want, have [][]any) error {
	p := w.plan
	if err := w.db.Respell(ctx, w.tx, p.table, want, have); err != nil {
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
