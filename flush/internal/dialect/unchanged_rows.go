package dialect

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file finds the rows that already have their values, so that the writer can skip them. It narrows them down in
// up to three steps:
//
//  1. Read only the column that usually changes, and rule out the rows that differ there (filterByHotColumn).
//  2. Read the remaining rows in full, and compare them in Go (markEqualRows).
//  3. Have the database compare the values that may differ only in formatting (markEquivalentRows).

// mayFindUnchanged reports whether reading the table first could avoid a write. It can't if every row has a nonzero
// delta, which always changes the stored value.
func (w *writer) mayFindUnchanged(rows [][]any) bool {
	p := w.plan
	if p.table.onlyInserts() {
		// An INSERT skips existing rows by itself. A read only helps if those rows would otherwise be upserted (in a
		// mirror that has only key columns) or locked before the write.
		return p.table.IsMirror() || w.locksAhead
	}

	zeros := p.zeroDeltas()
	return slices.ContainsFunc(rows, func(row []any) bool { return !hasNonzeroDelta(row, zeros) })
}

// zeroDeltas returns a row that adds nothing. For (id, name, views), where views is a sum, it is (nil, nil, int64(0)).
func (p *plan) zeroDeltas() []any {
	zeros := make([]any, len(p.columns))
	for i := range p.columns {
		if p.columns[i].Merge.Accumulates() {
			zeros[i] = p.columns[i].zero()
		}
	}
	return zeros
}

// hasNonzeroDelta reports whether a row adds anything to a sum. zeros is the result of zeroDeltas.
func hasNonzeroDelta(row, zeros []any) bool {
	for i, zero := range zeros {
		isDelta := zero != nil && !isAbsent(row[i])
		if isDelta && !value.Equal(row[i], zero) {
			return true
		}
	}
	return false
}

// A hotColumn is the column in which most rows of a table have differed. Reading whole rows costs a third as much as
// writing them, so this column is checked by itself first.
type hotColumn struct {
	index int   // its index in the table's plan
	plan  *plan // reads the key, followed by only this column
}

// markUnchanged marks the rows that the table already has as Unchanged. It takes no locks: if the application
// updates a row afterward, its update simply counts as the later one.
func (w *writer) markUnchanged(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	hot := w.plan.hotColumn.Load()
	if hot == nil {
		return w.markEqualRows(ctx, rows, outcomes)
	}

	candidates, err := w.filterByHotColumn(ctx, hot, rows)
	if err != nil {
		return err
	}
	if len(candidates) == 0 {
		return nil
	}

	// Stop using a hot column that rules out fewer than half of the rows.
	if 2*len(candidates) > len(rows) {
		w.plan.hotColumn.Store(nil)
	}
	return w.markEqualRowsAt(ctx, candidates, rows, outcomes)
}

// filterByHotColumn returns the indexes of the rows that may be unchanged, judging by the hot column alone.
func (w *writer) filterByHotColumn(ctx context.Context, hot *hotColumn, rows [][]any) (indexes []int, err error) {
	// matchRows calls the function for each stored row that has the key of rows[n], so new rows are ruled out too.
	err = matchRows(ctx, w.tx, hot.plan, rows, noLock, func(n int, stored []any) error {
		storedValue := stored[len(stored)-1]
		sentValue := rows[n][hot.index]
		if w.plan.compareValue(hot.index, storedValue, sentValue) != valueDiffers {
			indexes = append(indexes, n)
		}
		return nil
	})
	return indexes, err
}

// markEqualRowsAt calls markEqualRows for only the rows at the given indexes.
func (w *writer) markEqualRowsAt(ctx context.Context, indexes []int, rows [][]any, outcomes []Outcome) error {
	subset := valuesAt(rows, indexes)
	subsetOutcomes := make([]Outcome, len(subset))
	if err := w.markEqualRows(ctx, subset, subsetOutcomes); err != nil {
		return err
	}
	for i, n := range indexes {
		outcomes[n] = subsetOutcomes[i]
	}
	return nil
}

// markEqualRows reads all mapped columns, and marks the rows that already have their values as Unchanged. It compares
// in Go, and asks the database only about values that may differ just in formatting. It also updates the hot column.
func (w *writer) markEqualRows(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	p := w.plan
	marker := unchangedMarker{
		plan:        p,
		rows:        rows,
		outcomes:    outcomes,
		matches:     make([]int, len(rows)),
		differences: make([]int, len(p.columns)),
	}
	err := matchRows(ctx, w.tx, p.lookupPlan(), rows, noLock, marker.markIfEqual)
	// The hot column is only a hint, so partial counts after an error are harmless.
	p.updateHotColumn(marker.differences, len(rows))
	if err != nil {
		return err
	}

	// Without a unique index, id 7 can match two stored rows, of which only one is equal. Leave that key to the write.
	if hasDuplicates := marker.unmarkDuplicates(); hasDuplicates {
		return nil // markEquivalentRows could mark it again, so the undecided rows are written too
	}
	if len(marker.undecided.indexes) == 0 {
		return nil
	}
	return w.markEquivalentRows(ctx, marker.undecided, outcomes)
}

// An unchangedMarker sets the outcomes of rows while their stored rows are being read.
type unchangedMarker struct {
	plan     *plan
	rows     [][]any
	outcomes []Outcome

	matches     []int // for each row, how many stored rows have its key
	differences []int // for each column, how many rows differ in it
	undecided   undecidedRows
}

// markIfEqual marks row n as Unchanged if writing it would leave stored as it is. If only the database can tell, it
// adds the row to m.undecided.
func (m *unchangedMarker) markIfEqual(n int, stored []any) error {
	m.matches[n]++
	switch m.compareAndCount(stored, m.rows[n]) {
	case valueEqual:
		m.outcomes[n] = Unchanged
	case valueMaybeEqual:
		// Predict can't fail, because the same merges have just succeeded in compareValue.
		after, _ := m.plan.table.Predict(stored, m.rows[n])
		m.undecided.indexes = append(m.undecided.indexes, n)
		m.undecided.want = append(m.undecided.want, after)
		m.undecided.have = append(m.undecided.have, slices.Clone(stored))
	}
	return nil
}

// compareAndCount compares the non-key columns of a row, and counts those that differ in m.differences.
func (m *unchangedMarker) compareAndCount(stored, sent []any) comparison {
	rowResult := valueEqual
	for i := len(m.plan.table.Key); i < len(stored); i++ {
		result := m.plan.compareValue(i, stored[i], sent[i])
		if result == valueDiffers {
			m.differences[i]++
		}
		rowResult = max(rowResult, result)
	}
	return rowResult
}

// unmarkDuplicates resets the outcome of each key that has several stored rows, and reports whether it found any.
func (m *unchangedMarker) unmarkDuplicates() (found bool) {
	for n, count := range m.matches {
		if count > 1 {
			m.outcomes[n] = Written // the zero Outcome, with which every row starts
			found = true
		}
	}
	return found
}

// undecidedRows may differ from their stored rows only in formatting, such as 09:30 and 09:30:00.
type undecidedRows struct {
	indexes []int   // the index of each row's outcome
	want    [][]any // the rows as the write would leave them
	have    [][]any // the stored rows
}

// markEquivalentRows has the database compare the rows, and marks those that are equal as Unchanged.
func (w *writer) markEquivalentRows(ctx context.Context, rows undecidedRows, outcomes []Outcome) error {
	// This copies each value from want to have if the database considers the two equal.
	if err := w.db.IgnoreFormatDifferences(ctx, w.tx, w.plan.table, rows.want, rows.have); err != nil {
		return err
	}
	for i, n := range rows.indexes {
		if IsSameRow(rows.want[i], rows.have[i]) {
			outcomes[n] = Unchanged
		}
	}
	return nil
}

// A comparison says whether a write would change a stored value. A row's result is the maximum over its columns.
type comparison int

const (
	valueEqual      comparison = iota
	valueMaybeEqual            // the column may format or round the value, so the database has to tell
	valueDiffers
)

// compareValue determines whether writing sent to column i would change the stored value.
func (p *plan) compareValue(i int, stored, sent any) comparison {
	column := &p.columns[i]
	if isAbsent(sent) {
		return valueEqual
	}
	if column.Merge.KeepsStored() && stored != nil {
		return valueEqual
	}

	after := sent
	if column.hasMerge() {
		merged, err := column.mergeValues(stored, sent)
		if err != nil {
			return valueDiffers
		}
		after = merged
	}
	if value.Equal(after, stored) {
		return valueEqual
	}

	// The values differ in Go. That may be just formatting, unless a delta has changed a sum.
	databaseCanCompare := p.codecs[i].equalSQL != ""
	if databaseCanCompare && !column.Merge.Accumulates() {
		return valueMaybeEqual
	}
	return valueDiffers
}

// updateHotColumn picks the column that differed most often, if it differed in at least half of the rows.
// differences[i] is the number of rows that differed in column i. A hot column that is already set is kept.
func (p *plan) updateHotColumn(differences []int, rows int) {
	const minRows = 100 // smaller batches aren't worth a second query
	if rows < minRows || len(p.table.Columns) < 2 || p.hotColumn.Load() != nil {
		return
	}

	mostDifferences := slices.Max(differences)
	if 2*mostDifferences < rows {
		return
	}

	i := slices.Index(differences, mostDifferences)
	columnPlan := newPlan(p.tableInfo, p.columns[i:i+1])
	columnPlan.isUnique = p.isUnique
	p.hotColumn.Store(&hotColumn{index: i, plan: columnPlan})
}
