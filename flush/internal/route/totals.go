package route

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A PossibleTotal is a column that may hold running totals, which a delta from Redis would destroy.
type PossibleTotal struct {
	Column    string
	CellIndex int // the column's index in a table row
}

// PossibleTotals returns the numeric columns that the mapping overwrites without an explicit merge: replace.
func (r *Route) PossibleTotals() []PossibleTotal {
	onlyAppends := r.Mapper.Type == rows.Stream || r.Table.Write == dialect.Insert
	hasRowPerElement := r.ReplacesSet || r.HasPath
	if r.IsCustom() || onlyAppends || hasRowPerElement {
		return nil
	}

	var totals []PossibleTotal
	for i, column := range r.Table.Columns {
		if r.HasMergeRule(i) || !value.MayBeTotal(column.Name, column.Type) {
			continue
		}
		cellIndex := len(r.Table.Key) + i // in a table row, these columns follow the primary key
		totals = append(totals, PossibleTotal{Column: column.Name, CellIndex: cellIndex})
	}
	return totals
}

// HasMergeRule reports whether the config gives Table.Columns[i] a merge rule, which may be merge: replace.
func (r *Route) HasMergeRule(i int) bool {
	return r.Table.Columns[i].Merge != "" || r.Mapper.Column(len(r.Table.Key)+i).Overwrites
}
