package dialect

import (
	"slices"
)

func (p *plan) hasAbsent(rows [][]any) bool {
	return slices.ContainsFunc(rows, func(row []any) bool { return slices.ContainsFunc(row[len(p.table.Key):], isAbsent) })
}

// fillAbsent prepares rows for an INSERT. An absent value stays absent if its column has a default. Otherwise it
// becomes 0 for a sum, and NULL for anything else.
func (p *plan) fillAbsent(rows [][]any) [][]any {
	if !p.hasAbsent(rows) {
		return rows
	}
	filled := make([][]any, len(rows))
	for n, row := range rows {
		filled[n] = slices.Clone(row)
		for i, v := range row {
			if !isAbsent(v) {
				continue
			}
			if column := p.codecs[i].column; column != nil && column.hasDefault {
				continue
			}
			if p.columns[i].Merge.Accumulates() {
				filled[n][i] = p.columns[i].zero()
			} else {
				filled[n][i] = nil
			}
		}
	}
	return filled
}

// A rowGroup has rows without absent values, and the plan for their columns.
type rowGroup struct {
	plan *plan
	rows [][]any
}

// groupByColumns groups rows by which of their values are present, because all rows of one statement must set the
// same columns. If the mapping has no key, the rows keep their order.
func (p *plan) groupByColumns(rows [][]any) (groups []rowGroup) {
	if !p.hasAbsent(rows) {
		return []rowGroup{{plan: p, rows: rows}}
	}
	groupOfMask := make(map[string]int)
	mask := make([]byte, len(p.columns)) // 1 for each column that is present in the row
	for _, row := range rows {
		clear(mask)
		values := make([]any, 0, len(row))
		for i, v := range row {
			if !isAbsent(v) {
				mask[i] = 1
				values = append(values, v)
			}
		}
		group, canJoin := groupOfMask[string(mask)]
		if canJoin && len(p.table.Key) == 0 {
			// Joining an earlier group would reorder the rows. A row without values needs its own group, because
			// INSERT ... DEFAULT VALUES inserts a single row.
			canJoin = group == len(groups)-1 && len(values) > 0
		}
		if !canJoin {
			group = len(groups)
			groupOfMask[string(mask)] = group
			groups = append(groups, rowGroup{plan: p.withoutAbsent(row)})
		}
		groups[group].rows = append(groups[group].rows, values)
	}
	return groups
}
