package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A counter whose row can't be written would park another increment in every pass. Such entries are merged instead.
// A parked entry stores its text from Redis, not its cells, so the sum has to be turned back into an item.

// CanSumEntries reports whether two consumed entries of a mapping may be merged if they have the same Redis key and name.
func CanSumEntries(r *route.Route) bool {
	// Merging needs one known row per entry. With HasPath, an entry has a row for each element of a JSON array.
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
	olderCells, ok := cellsOf(r.Mapper, older)
	if !ok {
		return nil, false
	}
	newerCells, ok := cellsOf(r.Mapper, newer)
	if !ok {
		return nil, false
	}

	keyWidth := len(r.Table.Key)
	if !slices.EqualFunc(olderCells[:keyWidth], newerCells[:keyWidth], value.Equal) {
		return nil, false
	}
	merged, err := r.Table.Predict(olderCells, newerCells)
	if err != nil {
		return nil, false
	}

	// Copy the newer item, and replace its text for each column in which the merged row differs from it.
	sum := *newer
	sum.Fields = slices.Clone(newer.Fields)
	for column := keyWidth; column < len(merged); column++ {
		switch want := merged[column]; {
		case IsSameCell(want, newerCells[column]): // the copy already has this value
		case IsSameCell(want, olderCells[column]):
			r.Mapper.CopyText(&sum, older, column)
		default:
			r.Mapper.SetText(&sum, column, value.PlainText(want))
		}
	}

	// The item may not produce the merged row, for example if two columns read the same field but merge it
	// differently.
	if !convertsTo(r.Mapper, &sum, merged) {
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
		storesCurrentTime := mapper.Column(i).Now != nil
		if !storesCurrentTime && !IsSameCell(want[i], got[i]) {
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
