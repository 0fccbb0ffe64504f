package flush

import (
	"bytes"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// adaptCommitted returns a function that passes the changes of a committed transaction to Trace.Committed.
func adaptCommitted(hook func([]Row), mappings []Mapping) func([]batch.Change) {
	keyPositions := lists.Map(mappings, func(m Mapping) []int { return m.keyPositions() })

	return func(changes []batch.Change) {
		rows := make([]Row, 0, len(changes))
		for _, change := range changes {
			export := func(cells []any) []any { return exportCells(cells, keyPositions[change.Route.Rank]) }
			change.Cells = export(change.Cells)
			change.Set = lists.Map(change.Set, export)

			row := exportRow(&change, mappings)
			row.origin = nil // the hook may keep the row, which must not keep the batch in memory
			rows = append(rows, row)
		}
		hook(rows)
	}
}

// keyPositions returns the index of each Key column among a row's cells, which rowColumns may have reordered.
func (m *Mapping) keyPositions() []int {
	names := m.columnNames()
	return lists.Map(m.Key, func(c Column) int { return slices.Index(names, c.Name) })
}

// exportCells returns a deep copy of cells, with the primary key in Mapping.Key order and nil for value.Absent.
func exportCells(cells []any, keyPositions []int) []any {
	exported := slices.Clone(cells)
	for i, position := range keyPositions {
		exported[i] = cells[position]
	}
	for i, cell := range exported {
		switch cell := cell.(type) {
		case value.Absent:
			exported[i] = nil
		case []byte:
			exported[i] = bytes.Clone(cell)
		}
	}
	return exported
}
