package reconcile

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// addExample adds a change to the examples in its mapping's plan, up to PlanOptions.Changes. action is a value
// for RowChange.Do, such as "insert".
func (p *planner) addExample(change *batch.Change, action string, stored [][]any) {
	table := p.tableOf(change)
	if len(table.Changes) < p.opts.Changes {
		table.Changes = append(table.Changes, describeChange(change, action, stored))
	}
}

// describeChange describes how a change alters the stored rows, or lists its values if there are none.
func describeChange(change *batch.Change, action string, stored [][]any) RowChange {
	example := RowChange{Key: change.Mark.Key, Entry: change.ItemName(), Do: action}
	if change.IsDelete {
		return example
	}
	if len(stored) == 0 {
		example.Columns = describeNewValues(change)
		return example
	}

	// A mirror's Redis key already shows the primary key.
	if !change.Route.IsMirror {
		example.Row = change.DescribeKey()
	}
	example.Columns = lists.Map(compareRows(change, stored, afterFlush), func(d Difference) ColumnChange {
		return ColumnChange{Column: d.Column, Old: d.Database, New: d.Redis}
	})
	return example
}

// describeNewValues lists the values of the first rows that a change would write.
func describeNewValues(change *batch.Change) []ColumnChange {
	const maxRows = 10
	start, end := shownCells(change.Route)

	var columns []ColumnChange
	for _, cells := range lists.Head(change.TableRows(), maxRows) {
		for i := start; i < end; i++ {
			if cells[i] == (value.Absent{}) {
				continue
			}
			columns = append(columns, ColumnChange{
				Column: change.Route.Mapper.Column(i).Name,
				New:    value.Show(cells[i]),
			})
		}
	}
	return columns
}

// shownCells returns the range of a new row's cells that an example shows. A row consists of the PK prefix,
// the rest of the primary key, and then the other columns.
func shownCells(r *route.Route) (start, end int) {
	pkPrefixEnd := r.Table.PKPrefixWidth
	primaryKeyEnd := len(r.Table.Key)
	rowEnd := r.Mapper.Width()

	switch {
	case pkPrefixEnd < primaryKeyEnd:
		// Each element has its own row, as the members of the set friends:7 do. Show only the element.
		return pkPrefixEnd, primaryKeyEnd
	case r.IsMirror:
		// The Redis key already shows the primary key.
		return pkPrefixEnd, rowEnd
	default:
		return 0, rowEnd
	}
}
