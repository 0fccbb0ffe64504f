package dialect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// lookUpAndWrite is the slow path: it locks the existing rows, inserts the missing ones, and then updates the existing
// ones. It returns the stored row for each of rows, or nil. The caller must have set the savepoint.
//
// The application may insert a missing row concurrently, so a failed attempt is retried for as long as the number of
// missing rows decreases.
func (w *writer) lookUpAndWrite(ctx context.Context, rows [][]any) ([][]any, error) {
	var lastErr error
	lastMissing := math.MaxInt // so that the first attempt always runs
	for {
		stored, err := w.lookUpRows(ctx, rows, w.plan.lookupLock())
		if err != nil {
			return nil, err
		}
		split := splitByStored(rows, stored)
		if len(split.missing) >= lastMissing { // no row has appeared, so a concurrent insert didn't cause the failure
			return nil, lastErr
		}
		lastMissing = len(split.missing)

		if w.plan.table.Write == Update {
			lastErr = w.confirmMissing(ctx, split.missing)
		} else {
			lastErr = w.insertMissing(ctx, split.missing)
			if errors.Is(lastErr, ErrSkipped) {
				return nil, lastErr
			}
		}
		if lastErr == nil {
			return stored, w.updateExisting(ctx, split)
		}
		if err := w.rollBackAttempt(ctx, lastErr); err != nil {
			return nil, err
		}
	}
}

// updateExisting updates the rows that the lookup found, and records whether a fast path would have worked.
func (w *writer) updateExisting(ctx context.Context, split rowSplit) error {
	if w.plan.table.onlyInserts() {
		w.plan.lastBatchMixed.Store(len(split.existing) > 0)
		return nil
	}
	count, err := w.updateLocked(ctx, split.existing, split.before)
	total := len(split.existing) + len(split.missing)
	w.plan.lastBatchMixed.Store(count < int64(total))
	return err
}

// A rowSplit divides rows by whether the table has their key.
type rowSplit struct {
	existing [][]any
	before   [][]any // the stored row for each of existing
	missing  [][]any
}

func splitByStored(rows, stored [][]any) rowSplit {
	var split rowSplit
	for i, row := range rows {
		if stored[i] == nil {
			split.missing = append(split.missing, row)
			continue
		}
		split.existing = append(split.existing, row)
		split.before = append(split.before, stored[i])
	}
	return split
}

// lookUpRows returns the stored row for the key of each row, or nil. The database compares the keys.
func (w *writer) lookUpRows(ctx context.Context, rows [][]any, lock rowLock) ([][]any, error) {
	return lookUpRows(ctx, w.tx, w.plan, rows, lock, math.MaxInt)
}

// confirmMissing returns ErrSkipped if one of the rows exists, but a row-level security policy hid it from the
// locking read.
func (w *writer) confirmMissing(ctx context.Context, rows [][]any) error {
	if !w.plan.hasTrait(rowPolicy) {
		return nil
	}
	stored, err := w.lookUpRows(ctx, rows, shareLock)
	if err != nil {
		return err
	}
	if existing := splitByStored(rows, stored).existing; len(existing) > 0 {
		return fmt.Errorf("%w: the database user can read the row %s, but not update it", ErrSkipped, w.plan.showKey(existing[0]))
	}
	return nil
}

// insertMissing inserts rows. If they are consumed entries and the database reports fewer inserts than were sent, it
// reads them back, because a trigger may have either dropped them or routed them to a child table.
func (w *writer) insertMissing(ctx context.Context, rows [][]any) error {
	count, err := w.insertRows(ctx, rows, failOnConflict)
	if err != nil {
		return err
	}
	if count >= int64(len(rows)) || !w.plan.table.IsTaken {
		return nil
	}
	stored, err := w.lookUpRows(ctx, rows, shareLock)
	if err != nil {
		return err
	}
	if missing := splitByStored(rows, stored).missing; len(missing) > 0 {
		return fmt.Errorf("%w: the row %s is missing", ErrSkipped, w.plan.showKey(missing[0]))
	}
	return nil
}

// updateLocked updates locked rows, whose stored values are in before, and returns the number of affected rows.
// For consumed entries, it also verifies that no update was lost.
func (w *writer) updateLocked(ctx context.Context, rows, before [][]any) (count int64, err error) {
	p := w.plan
	rows = p.omitFilled(rows, before) // with merge: first, a column that has a value keeps it
	updatePlan := p
	values := rows
	if p.mergesInGo() {
		updatePlan = p.withoutMerges
		values, err = p.mergeStored(rows, before)
		if err != nil {
			return 0, err
		}
	}
	count, sent, err := w.updateRows(ctx, updatePlan, values)
	if err != nil {
		return 0, err
	}
	if !p.table.IsTaken {
		return count, nil
	}
	return count, w.verifyUpdateCount(ctx, rows, before, count, sent)
}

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
