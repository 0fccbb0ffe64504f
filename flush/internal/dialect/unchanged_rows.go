package dialect

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Before a write, the writer sets aside two kinds of rows: those that already have their values (Unchanged), and those
// that another transaction has locked (Busy). Every outcome starts as Written, which here means "still to be written".

// mayFindUnchanged reports whether reading the table first could avoid a write. It can't if every row has a nonzero
// delta, which always changes the stored value.
func (w *writer) mayFindUnchanged(rows [][]any) bool {
	p := w.plan
	if p.table.onlyInserts() {
		// An insert skips existing rows by itself. The read only helps a mirror, which upserts instead, or a writer
		// that must not block on the locks of those rows.
		return p.table.IsMirror() || w.locksAhead
	}
	zeros := make([]any, len(p.columns))
	for i := range p.columns {
		if p.columns[i].Merge.Accumulates() {
			zeros[i] = p.columns[i].zero()
		}
	}
	return slices.ContainsFunc(rows, func(row []any) bool { return !hasNonzeroDelta(row, zeros) })
}

// hasNonzeroDelta reports whether a row adds anything to a sum. zeros holds the typed 0 for each column that
// accumulates, and nil for the other columns.
func hasNonzeroDelta(row, zeros []any) bool {
	for i, zero := range zeros {
		if zero != nil && !isAbsent(row[i]) && !value.Equal(row[i], zero) {
			return true
		}
	}
	return false
}

// A hotColumn is the column in which most rows of a table have differed, with a plan that reads only this column.
type hotColumn struct {
	index int
	plan  *plan
}

// markUnchanged marks the rows that the table already has as Unchanged. It takes no locks: if the application
// changes a row afterwards, its change simply counts as the later one.
//
// Reading whole rows costs a third as much as writing them. Most changes affect the same column, so that column is
// checked first.
func (w *writer) markUnchanged(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	p := w.plan
	hot := w.plan.hotColumn.Load()
	if hot == nil {
		return w.markEqualRows(ctx, rows, outcomes)
	}
	var similar [][]any // the rows that may be unchanged, judging by the hot column
	var indexes []int
	err := matchRows(ctx, w.tx, hot.plan, rows, noLock, func(n int, stored []any) error {
		storedValue := stored[len(stored)-1] // hot.plan has the key columns, and then only the hot column
		if p.compareValue(hot.index, storedValue, rows[n][hot.index]) != valueDiffers {
			similar = append(similar, rows[n])
			indexes = append(indexes, n)
		}
		return nil
	})
	if err != nil {
		return err
	}
	if len(similar) == 0 {
		return nil
	}
	if 2*len(similar) > len(rows) {
		p.hotColumn.Store(nil) // it ruled out fewer than half of the rows
	}
	found := make([]Outcome, len(similar))
	if err := w.markEqualRows(ctx, similar, found); err != nil {
		return err
	}
	for i, n := range indexes {
		outcomes[n] = found[i]
	}
	return nil
}

// markEqualRows reads all mapped columns, and marks the rows that already have their values as Unchanged. It compares
// in Go, and asks the database only about values that may differ just in formatting. It also updates the hot column.
func (w *writer) markEqualRows(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	p := w.plan
	matches := make([]int, len(rows))
	differences := make([]int, len(p.columns))
	var undecided undecidedRows
	err := matchRows(ctx, w.tx, p.lookupPlan(), rows, noLock, func(n int, stored []any) error {
		matches[n]++
		worst := valueEqual
		for i := len(p.table.Key); i < len(stored); i++ {
			result := p.compareValue(i, stored[i], rows[n][i])
			worst = max(worst, result)
			if result == valueDiffers {
				differences[i]++
			}
		}
		switch worst {
		case valueEqual:
			outcomes[n] = Unchanged
		case valueMaybeEqual:
			after, _ := p.table.Predict(stored, rows[n]) // can't fail: the same merges succeeded in compareValue
			undecided.indexes = append(undecided.indexes, n)
			undecided.want = append(undecided.want, after)
			undecided.have = append(undecided.have, slices.Clone(stored))
		}
		return nil
	})
	p.updateHotColumn(differences, len(rows)) // only a hint, so partial counts after an error are harmless
	if err != nil {
		return err
	}
	hasDuplicates := false
	for n, count := range matches {
		if count > 1 { // the write decides what becomes of a key with several rows
			outcomes[n] = Written
			hasDuplicates = true
		}
	}
	if hasDuplicates || len(undecided.indexes) == 0 {
		return nil
	}
	return w.markEquivalentRows(ctx, undecided, outcomes)
}

// undecidedRows may differ from their stored rows only in formatting, such as 09:30 and 09:30:00.
type undecidedRows struct {
	indexes []int   // the index of each row's outcome
	want    [][]any // the rows as the write would leave them
	have    [][]any // the stored rows
}

// markEquivalentRows has the database compare the rows, and marks those that are equal as Unchanged.
func (w *writer) markEquivalentRows(ctx context.Context, rows undecidedRows, outcomes []Outcome) error {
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
	c := &p.columns[i]
	if isAbsent(sent) || (c.Merge.KeepsStored() && stored != nil) {
		return valueEqual
	}
	if c.hasMerge() {
		var err error
		sent, err = c.mergeValues(stored, sent)
		if err != nil {
			return valueDiffers
		}
	}
	switch {
	case value.Equal(sent, stored):
		return valueEqual
	case p.codecs[i].equalSQL == "" || c.Merge.Accumulates():
		// The comparison in Go is final: the column has no SQL expression for comparing values, or a delta has changed
		// its sum.
		return valueDiffers
	}
	return valueMaybeEqual
}

// updateHotColumn picks the column that differed most often, if it differed in at least half of the rows.
// differences[i] is the number of rows that differed in column i. A hot column that is already set is kept.
func (p *plan) updateHotColumn(differences []int, rows int) {
	const minRows = 100 // smaller batches aren't worth a second query
	if rows < minRows || len(p.table.Columns) < 2 || p.hotColumn.Load() != nil {
		return
	}
	i := slices.Index(differences, slices.Max(differences))
	if 2*differences[i] < rows {
		return
	}
	columnPlan := newPlan(p.tableInfo, p.columns[i:i+1])
	columnPlan.isUnique = p.isUnique
	p.hotColumn.Store(&hotColumn{index: i, plan: columnPlan})
}
