package reconcile

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// addChange adds an example to the table's plan, up to PlanOptions.Changes.
func (p *planner) addChange(change *batch.Change, action string, stored [][]any) {
	t := p.tables[change.Route.Name]
	if len(t.Changes) < p.opts.Changes {
		t.Changes = append(t.Changes, describeChange(change, action, stored))
	}
}

// describeChange describes how a row changes the stored rows, or lists its values if there are none.
func describeChange(change *batch.Change, action string, stored [][]any) RowChange {
	c := RowChange{Key: change.Mark.Key, Entry: change.ItemName(), Do: action}
	if change.IsDelete {
		return c
	}
	if len(stored) == 0 {
		c.Columns = describeNewValues(change)
		return c
	}
	if !change.Route.IsMirror { // a mirror's Redis key already shows the primary key
		c.Row = change.DescribeKey()
	}
	for _, d := range compareRows(change, stored, afterFlush) {
		c.Columns = append(c.Columns, ColumnChange{Column: d.Column, Old: d.Database, New: d.Redis})
	}
	return c
}

// describeNewValues lists the values of the first rows that a key or entry would write.
func describeNewValues(change *batch.Change) (columns []ColumnChange) {
	const maxRows = 10
	r := change.Route
	// The cells are the parent key, the rest of the primary key, and then the other columns. cells[first:last] is shown.
	first := 0
	last := r.Mapper.Width()
	switch {
	case r.Table.ParentWidth < len(r.Table.Key): // one row per element: show only the elements
		first = r.Table.ParentWidth
		last = len(r.Table.Key)
	case r.IsMirror: // the Redis key already shows the primary key
		first = r.Table.ParentWidth
	}
	for _, cells := range lists.Head(change.TableRows(), maxRows) {
		for i := first; i < last; i++ {
			if cells[i] != (value.Absent{}) {
				columns = append(columns, ColumnChange{Column: r.Mapper.Column(i).Name, New: value.Show(cells[i])})
			}
		}
	}
	return columns
}
