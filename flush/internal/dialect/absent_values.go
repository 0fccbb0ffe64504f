package dialect

import (
	"slices"
)

// hasAbsent reports whether any row has an absent value.
func (p *plan) hasAbsent(rows [][]any) bool {
	keyWidth := len(p.table.Key)
	for _, row := range rows {
		if slices.ContainsFunc(row[keyWidth:], isAbsent) {
			return true
		}
	}
	return false
}

// fillAbsent prepares rows for an INSERT. An absent value stays absent if its column has a default. Otherwise it
// becomes 0 for a sum, and NULL for anything else.
func (p *plan) fillAbsent(rows [][]any) [][]any {
	if !p.hasAbsent(rows) {
		return rows
	}

	filled := make([][]any, len(rows))
	for n, row := range rows {
		filled[n] = p.fillAbsentInRow(row)
	}
	return filled
}

func (p *plan) fillAbsentInRow(row []any) []any {
	filled := slices.Clone(row)
	for i, v := range row {
		if !isAbsent(v) {
			continue
		}
		// dbColumn is nil if the catalog hasn't been read, or doesn't list the column.
		if dbColumn := p.codecs[i].column; dbColumn != nil && dbColumn.hasDefault {
			continue
		}

		if p.columns[i].Merge.Accumulates() {
			filled[i] = p.columns[i].zero()
		} else {
			filled[i] = nil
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
// same columns. If the mapping has no primary key columns, it only appends rows, and they keep their order.
func (p *plan) groupByColumns(rows [][]any) (groups []rowGroup) {
	if !p.hasAbsent(rows) {
		return []rowGroup{{plan: p, rows: rows}}
	}

	keepsOrder := len(p.table.Key) == 0
	groupOfMask := make(map[string]int)
	mask := make([]byte, len(p.columns))
	for _, row := range rows {
		setPresenceMask(mask, row)
		values := presentValuesOf(row)

		group, canJoin := groupOfMask[string(mask)]
		if canJoin && keepsOrder {
			// Joining an earlier group would reorder the rows. A row without values needs its own group, because
			// INSERT ... DEFAULT VALUES inserts a single row.
			isLastGroup := group == len(groups)-1
			canJoin = isLastGroup && len(values) > 0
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

// setPresenceMask sets mask[i] to 1 if row[i] is present, and to 0 otherwise.
func setPresenceMask(mask []byte, row []any) {
	clear(mask)
	for i, v := range row {
		if !isAbsent(v) {
			mask[i] = 1
		}
	}
}

// presentValuesOf returns a copy of row without its absent values.
func presentValuesOf(row []any) []any {
	values := make([]any, 0, len(row))
	for _, v := range row {
		if !isAbsent(v) {
			values = append(values, v)
		}
	}
	return values
}
