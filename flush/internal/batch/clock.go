package batch

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A column such as updated_at gets the current time, so it would make every row look changed. A Row therefore carries
// a second copy of its table rows without that time (Row.WithoutClock), for the comparison with the stored rows.

// ignoresClock reports whether columns that store the current time, such as updated_at, are left out when the row is
// compared with the stored one. They are then updated only if another column has changed.
func ignoresClock(change *Change) bool {
	mapper := change.Route.Mapper
	if mapper.WithoutClock == nil || change.Route.IsCustom() {
		return false
	}
	if change.Item == nil && change.Mark.IsFromApplication() {
		return false // the application's mark counts as a change of the whole key, but not of each entry
	}
	if mapper.HasOnlyClock() {
		// The mapping only records when its keys or entries change, so the time must be written unless the item is
		// known to be unchanged.
		return change.IsRepeated
	}
	return true
}

// convertWithoutClock converts an item to table rows that omit the current time, for use as Row.WithoutClock. It
// ignores bad values, because Row.Convert reports them.
func convertWithoutClock(r *route.Route, it *rows.Item, parent []any) [][]any {
	if r.HasPath {
		set, _ := r.Mapper.WithoutClock.Rows(it)
		return set
	}
	cells := newCells(r)
	_ = r.Mapper.WithoutClock.Row(it, parent, cells)
	return [][]any{cells}
}

// AppendCompared appends the table rows in the form used to detect changes, which omits the current time.
func (c *Change) AppendCompared(compared [][]any) [][]any {
	tableRows := c.Set
	if !c.Route.ReplacesSet && !c.hasSet() {
		tableRows = [][]any{c.Cells}
	}
	if len(c.WithoutClock) != len(tableRows) { // there is nothing to omit, or a flush.Term has edited the set
		return append(compared, tableRows...)
	}
	for n, cells := range tableRows {
		cells = slices.Clone(cells)
		for i, v := range c.WithoutClock[n] {
			if _, absent := v.(value.Absent); absent && i < len(cells) {
				cells[i] = v
			}
		}
		compared = append(compared, cells)
	}
	return compared
}
