package dialect

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
)

// writeBySlowPath looks rows up and then writes them. combined holds the same rows, combined by key. If the mapping
// only updates, noRow has the indexes in rows of those that don't exist.
func (w *writer) writeBySlowPath(ctx context.Context, rows [][]any, combined combinedRows) (noRow []int, err error) {
	// Keys that differ in Go may still share a row, so combine them again as the database compares them.
	if w.plan.hasAmbiguousKey() && len(combined.rows) > 1 {
		keys := rows // every row starts with its key
		combined, err = w.combineByUnifiedKeys(ctx, rows, keys)
		if err != nil {
			return nil, err
		}
	}

	stored, err := w.lookUpAndWrite(ctx, combined.rows)
	if err != nil {
		return nil, err
	}
	if w.plan.table.Write != Update {
		return nil, nil
	}

	for n, combinedIndex := range combined.indexes {
		if stored[combinedIndex] == nil {
			noRow = append(noRow, n)
		}
	}
	return noRow, nil
}

// combineByUnifiedKeys is like plan.combineRows, but also combines rows whose keys are equal only to the database,
// such as Ann and ann. keys[n] starts with the key of rows[n].
func (w *writer) combineByUnifiedKeys(ctx context.Context, rows, keys [][]any) (combinedRows, error) {
	p := w.plan
	unified := make([][]any, len(keys))
	for n, key := range keys {
		unified[n] = slices.Clone(key[:len(p.table.Key)])
	}
	for _, i := range p.ambiguousKeys {
		if err := p.unifyKeyColumn(ctx, w.tx, i, keys, unified); err != nil {
			return combinedRows{}, err
		}
	}
	return p.combineRows(rows, unified)
}

// unifyKeyColumn asks the database which keys are equal in column i, and gives each of them the earliest one's value
// in unified. For example, Ann, Bob, ann becomes Ann, Bob, Ann.
func (p *plan) unifyKeyColumn(ctx context.Context, q Queryer, i int, keys, unified [][]any) error {
	values, err := p.server.listKeys(p, i, keys)
	if err != nil {
		return err
	}

	// For each value that equals an earlier one, the query returns its index and that of the earliest. In the example,
	// the only result is (2, 0).
	withEarliest := "SELECT n, min(n) OVER (PARTITION BY " + values.partitionBy + ") AS earliest" +
		" FROM (" + values.query + ") AS a"
	text := "SELECT n, earliest FROM (" + withEarliest + ") AS b WHERE n <> earliest" + highRowLimit

	var n, earliest int
	useEarliest := func() { unified[n][i] = keys[earliest][i] }
	return query(ctx, q, scanEach(useEarliest, &n, &earliest), text, values.args...)
}

// lookUpAndWrite is the slow path: it locks the existing rows, inserts the missing ones, and then updates the existing
// ones. It returns the stored row for each of rows, or nil. The caller must have set a savepoint, to which a failed
// attempt is rolled back.
//
// The application may insert a missing row concurrently, so a failed attempt is retried for as long as the number of
// missing rows decreases.
func (w *writer) lookUpAndWrite(ctx context.Context, rows [][]any) ([][]any, error) {
	lock := w.plan.lookupLock()
	stored, err := w.lookUpRows(ctx, rows, lock)
	if err != nil {
		return nil, err
	}
	split := splitByStored(rows, stored)

	for {
		mayRetry, failure := w.insertOrConfirmMissing(ctx, split)
		if failure == nil {
			return stored, w.updateExisting(ctx, split)
		}
		if !mayRetry {
			return nil, failure
		}
		if err := w.rollBackAttempt(ctx, failure); err != nil {
			return nil, err
		}

		// Look again. If no row has appeared, a concurrent insert didn't cause the failure.
		missingBefore := len(split.missing)
		stored, err = w.lookUpRows(ctx, rows, lock)
		if err != nil {
			return nil, err
		}
		split = splitByStored(rows, stored)
		if len(split.missing) >= missingBefore {
			return nil, failure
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

// insertOrConfirmMissing inserts the rows that a lookup didn't find. If the mapping only updates, it confirms that
// they don't exist instead. After an error, mayRetry says whether a concurrent insert could be the cause.
func (w *writer) insertOrConfirmMissing(ctx context.Context, split rowSplit) (mayRetry bool, err error) {
	if w.plan.table.Write == Update {
		// A row that seems to have been hidden from the lookup may just have been inserted since.
		return true, w.confirmMissing(ctx, split)
	}
	err = w.insertMissing(ctx, split.missing)
	// A concurrent insert causes a duplicate key error. It can't explain a row that is missing after our insert.
	return !errors.Is(err, ErrSkipped), err
}

// confirmMissing fails if row-level security hid rows from the lookup's SELECT FOR UPDATE, which returns only the rows
// that the user may update. The error is a schemaError for a whole table, and ErrSkipped for a row that is readable.
func (w *writer) confirmMissing(ctx context.Context, split rowSplit) error {
	rows := split.missing
	if len(rows) > 0 && len(split.existing) == 0 {
		if err := w.checkNotHidden(ctx); err != nil {
			return err
		}
	}
	if !w.plan.hasTrait(rowPolicy) {
		return nil
	}

	// Despite its name, shareLock is a plain read unless the database needs a lock to see the newest rows.
	stored, err := w.lookUpRows(ctx, rows, shareLock)
	if err != nil {
		return err
	}
	if existing := splitByStored(rows, stored).existing; len(existing) > 0 {
		return fmt.Errorf("%w: the database user can read the row %s, but not update it",
			ErrSkipped, w.plan.showKey(existing[0]))
	}
	return nil
}

// insertMissing inserts rows. If they are consumed entries and the database reports fewer inserts than were sent, it
// reads them back, because a trigger may have either dropped them or routed them to a child table. Other rows
// aren't checked, because Redis still has their values.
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

// updateExisting updates the rows that the lookup found, unless the mapping only inserts.
//
// It also records in lastBatchMixed whether a plain UPDATE (or INSERT, if the mapping only inserts) would have
// missed some of the rows. The next batch uses that to choose its fast path.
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
func (w *writer) updateLocked(ctx context.Context, rows, before [][]any) (affected int64, err error) {
	// With merge: first, a column that already has a value keeps it.
	rows = w.plan.omitFilled(rows, before)

	count, err := w.mergeAndUpdate(ctx, rows, before)
	if err != nil {
		return 0, err
	}
	if !w.plan.table.IsTaken {
		return count.affected, nil
	}
	return count.affected, w.verifyUpdateCount(ctx, rows, before, count)
}

// mergeAndUpdate updates rows. If the database can't compute their merges exactly, it sends results computed in Go.
func (w *writer) mergeAndUpdate(ctx context.Context, rows, before [][]any) (updateCount, error) {
	p := w.plan
	if !p.mergesInGo() {
		return w.updateRows(ctx, p, rows)
	}

	merged, err := p.mergeStored(rows, before)
	if err != nil {
		return updateCount{}, err
	}
	return w.updateRows(ctx, p.withoutMerges, merged)
}
