package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// AddsUp reports whether two consumed entries of a mapping may be merged if they have the same Redis key and name.
func AddsUp(r *route.Route) bool {
	if !r.Take || r.IsCustom() || r.HasPath {
		return false
	}
	switch r.Mapper.Type {
	case rows.List, rows.Set, rows.Stream: // these entries aren't named counters
		return false
	}
	return slices.ContainsFunc(r.Table.Columns, func(c dialect.Column) bool { return c.Merge.Accumulates() })
}

// SumItems returns an item that has the same effect as writing older and then newer, or false if it can't build one.
// For example, the increments "2" and "3" of one counter give "5".
func SumItems(r *route.Route, older, newer *rows.Item) (*rows.Item, bool) {
	mapper := r.Mapper
	olderCells, ok := cellsOf(mapper, older)
	if !ok {
		return nil, false
	}
	newerCells, ok := cellsOf(mapper, newer)
	if !ok {
		return nil, false
	}
	keyWidth := len(r.Table.Key)
	if !slices.EqualFunc(olderCells[:keyWidth], newerCells[:keyWidth], value.Equal) {
		return nil, false
	}
	// Compute the row that would result if the table stored older, and newer were written to it.
	merged, err := r.Table.Predict(olderCells, newerCells)
	if err != nil {
		return nil, false
	}

	// Start from the newer item, and replace its text for each column whose merged value differs.
	sum := *newer
	sum.Fields = slices.Clone(newer.Fields)
	for i := keyWidth; i < len(merged); i++ {
		if IsSameCell(merged[i], newerCells[i]) {
			continue
		}
		if IsSameCell(merged[i], olderCells[i]) {
			mapper.CopyText(&sum, older, i)
		} else {
			mapper.SetText(&sum, i, value.PlainText(merged[i]))
		}
	}
	// The edited text may not produce the merged row, for example if two columns read the same field but merge it
	// differently.
	if !convertsTo(mapper, &sum, merged) {
		return nil, false
	}
	return &sum, true
}

// convertsTo reports whether an item yields the wanted cells, ignoring columns that store the current time.
func convertsTo(mapper *rows.Mapper, it *rows.Item, want []any) bool {
	got, ok := cellsOf(mapper, it)
	if !ok {
		return false
	}
	for i := range want {
		if storesCurrentTime := mapper.Column(i).Now != nil; storesCurrentTime {
			continue
		}
		if !IsSameCell(want[i], got[i]) {
			return false
		}
	}
	return true
}

func cellsOf(mapper *rows.Mapper, it *rows.Item) (cells []any, ok bool) {
	cells = make([]any, mapper.Width())
	bad := mapper.Row(it, nil, cells)
	return cells, bad == nil
}

// IsSameCell is like value.Equal, but also treats two value.Absent as equal.
func IsSameCell(a, b any) bool {
	return value.Equal(a, b) || (a == value.Absent{} && b == value.Absent{})
}
