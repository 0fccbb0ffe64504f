package dialect

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An Outcome says what Apply has made of a row.
type Outcome uint8

// The outcomes.
const (
	Written   Outcome = iota
	Unchanged         // the table's row has the values already
	NoRow             // the table lacks the row, and the mapping only updates
	Busy              // another transaction has locked the table's row
)

// findSkippableRows finds the rows that must not be written, because they are Unchanged or Busy. compared is Changes.Compared
// for these rows. It returns nil if it has no reason to look.
func (w *writer) findSkippableRows(ctx context.Context, rows, compared [][]any) ([]Outcome, error) {
	p := w.plan
	compares := !w.rewritesAll && w.mayFindUnchanged(compared)
	if !compares && !w.locksAhead {
		return nil, nil
	}
	keys := rows
	if p.needsLookup && len(p.ambiguousKeys) > 0 && len(rows) > 1 {
		var err error
		keys, err = w.unifyKeys(ctx, rows)
		if err != nil {
			return nil, err
		}
	}
	changes, err := p.combineRows(compared, keys)
	if err != nil {
		return nil, err
	}
	combined := make([]Outcome, len(changes.rows))
	if compares {
		err = w.findUnchanged(ctx, changes.rows, combined)
	}
	switch {
	case err != nil || !w.locksAhead:
	case p.table.onlyInserts() && !p.table.IsMirror(): // the user may lack the right to lock its rows
		missing, _ := withOutcome(changes.rows, combined, Written)
		err = p.server.lockParents(ctx, w.tx, p, missing)
	default:
		err = w.lockFreeRows(ctx, changes.rows, combined)
	}
	outcomes := make([]Outcome, len(rows))
	for i, place := range changes.places {
		outcomes[i] = combined[place]
	}
	return outcomes, err
}

// mayFindUnchanged reports whether reading the table can spare a row. An increment always changes its row. An insert
// leaves an existing row alone by itself, but may have to wait for it.
func (w *writer) mayFindUnchanged(rows [][]any) bool {
	p := w.plan
	if p.table.onlyInserts() {
		return p.table.IsMirror() || w.locksAhead
	}
	zeros := make([]any, len(p.columns))
	for i := range p.columns {
		if p.columns[i].Merge.Accumulates() {
			zeros[i] = p.columns[i].zero()
		}
	}
	return slices.ContainsFunc(rows, func(row []any) bool {
		for i, zero := range zeros {
			if zero != nil && !isAbsent(row[i]) && !value.Equal(row[i], zero) {
				return false
			}
		}
		return true
	})
}

// findUnchanged sets the outcome of the rows that would leave the table as it is. It takes no lock: a change that the
// application commits afterwards simply comes after that of the flush.
//
// Reading whole rows costs a third of a write. Most changes of a table hit the same column, so it reads that one first.
func (w *writer) findUnchanged(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	p, hot := w.plan, w.plan.hotColumn.Load()
	if hot == nil {
		return w.compareWholeRows(ctx, rows, outcomes)
	}
	var similar [][]any
	var indexes []int
	err := matchRows(ctx, w.tx, hot.plan, rows, noLock, func(n int, stored []any) error {
		if p.compareValue(hot.index, stored[len(stored)-1], rows[n][hot.index]) != differs {
			similar = append(similar, rows[n])
			indexes = append(indexes, n)
		}
		return nil
	})
	if err != nil || len(similar) == 0 {
		return err
	}
	if 2*len(similar) > len(rows) {
		p.hotColumn.Store(nil)
	}
	found := make([]Outcome, len(similar))
	err = w.compareWholeRows(ctx, similar, found)
	for i, n := range indexes {
		outcomes[n] = found[i]
	}
	return err
}

// A hotColumn is the column in which most rows of a table have differed, with a plan that reads only this column.
type hotColumn struct {
	index int
	plan  *plan
}

// chooseHotColumn looks at how many of the rows have differed in each column. A few rows are not worth a second query.
func (p *plan) chooseHotColumn(differences []int, rows int) {
	const fewRows = 100
	i := slices.Index(differences, slices.Max(differences))
	if rows < fewRows || len(p.table.Columns) < 2 || 2*differences[i] < rows || p.hotColumn.Load() != nil {
		return
	}
	one := newPlan(p.tableInfo, p.columns[i:i+1])
	one.isUnique = p.isUnique
	p.hotColumn.Store(&hotColumn{i, one})
}

func (w *writer) compareWholeRows(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	p := w.plan
	matches, differences := make([]int, len(rows)), make([]int, len(p.columns))
	var doubtful []int
	var want, have [][]any
	err := matchRows(ctx, w.tx, p.lookupPlan(), rows, noLock, func(n int, stored []any) error {
		matches[n]++
		worst := isSame
		for i := len(p.table.Key); i < len(stored); i++ {
			result := p.compareValue(i, stored[i], rows[n][i])
			worst = max(worst, result)
			if result == differs {
				differences[i]++
			}
		}
		switch worst {
		case isSame:
			outcomes[n] = Unchanged
		case mayBeSame:
			after, _ := p.table.Predict(stored, rows[n]) // compareValue has made the same merges
			doubtful = append(doubtful, n)
			want = append(want, after)
			have = append(have, slices.Clone(stored))
		}
		return nil
	})
	p.chooseHotColumn(differences, len(rows))
	for n, count := range matches {
		if count > 1 { // the write decides what becomes of a key with several rows
			outcomes[n] = Written
			doubtful = nil
		}
	}
	if err == nil && len(doubtful) > 0 {
		err = w.db.Respell(ctx, w.tx, p.table, want, have)
	}
	for i, n := range doubtful {
		if slices.EqualFunc(want[i], have[i], isSameStored) {
			outcomes[n] = Unchanged
		}
	}
	return err
}

// A likeness says how a write would change a stored value.
type likeness int

const (
	isSame    likeness = iota
	mayBeSame          // the column may format or round the value, so the database has to tell
	differs
)

func (p *plan) compareValue(i int, stored, sent any) likeness {
	c := &p.columns[i]
	if isAbsent(sent) || (c.Merge.KeepsStored() && stored != nil) {
		return isSame
	}
	if c.Merge != "" {
		var err error
		sent, err = c.mergeValues(stored, sent)
		if err != nil {
			return differs
		}
	}
	switch {
	case value.Equal(sent, stored):
		return isSame
	case p.fits[i].same == "" || c.Merge.Accumulates():
		return differs
	}
	return mayBeSame
}

// withOutcome returns the rows that have an outcome, and their indexes.
func withOutcome(rows [][]any, outcomes []Outcome, wanted Outcome) (selected [][]any, indexes []int) {
	selected = make([][]any, 0, len(rows))
	indexes = make([]int, 0, len(rows))
	for i, outcome := range outcomes {
		if outcome == wanted {
			selected = append(selected, rows[i])
			indexes = append(indexes, i)
		}
	}
	return selected, indexes
}
