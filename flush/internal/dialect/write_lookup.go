package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// writeBySlowPath looks up and writes changes, which is the result of combining rows. If the mapping only updates, it
// returns the indexes in rows of those that don't exist.
func (w *writer) writeBySlowPath(ctx context.Context, rows [][]any, changes combinedRows) (noRow []int, err error) {
	// Keys that differ in Go may still share a row, so combine them again as the database compares them.
	if w.plan.hasAmbiguousKey() && len(changes.rows) > 1 {
		keys, err := w.unifyKeys(ctx, rows)
		if err != nil {
			return nil, err
		}
		changes, err = w.plan.combineRows(rows, keys)
		if err != nil {
			return nil, err
		}
	}
	stored, err := w.lookUpAndWrite(ctx, changes.rows)
	if err != nil {
		return nil, err
	}
	if w.plan.table.Write != Update {
		return nil, nil
	}
	for i, index := range changes.indexes {
		if stored[index] == nil {
			noRow = append(noRow, i)
		}
	}
	return noRow, nil
}

// unifyKeys returns the keys of rows. Values that their column treats as equal, such as Ann and ann, are all
// replaced by the first of them.
func (w *writer) unifyKeys(ctx context.Context, rows [][]any) ([][]any, error) {
	keys := lists.Map(rows, func(row []any) []any { return slices.Clone(row[:len(w.plan.table.Key)]) })
	for _, i := range w.plan.ambiguousKeys {
		listed, err := w.plan.server.listKeys(w.plan, i, rows)
		if err != nil {
			return nil, err
		}
		// For each value that equals an earlier one, the query returns its index and that of the earliest. For Ann,
		// Bob, ann, the only result is (2, 0).
		text := "SELECT n, earliest FROM (SELECT n, min(n) OVER (PARTITION BY " + listed.partitionBy + ") AS earliest" +
			" FROM (" + listed.query + ") AS a) AS b WHERE n <> earliest" + highRowLimit
		err = query(ctx, w.tx, func(result *sql.Rows) error {
			var n, earliest int
			if err := result.Scan(&n, &earliest); err != nil {
				return err
			}
			keys[n][i] = rows[earliest][i]
			return nil
		}, text, listed.args...)
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}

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
