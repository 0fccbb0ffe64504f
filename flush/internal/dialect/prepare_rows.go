package dialect

import (
	"cmp"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// combinedRows have one row for each key, sorted by key.
type combinedRows struct {
	rows    [][]any
	indexes []int // for each input row, the index of its combined row
}

// combineRows merges the rows that have the same key, and sorts them. With a column that is summed, for example,
// (9, +1), (7, +2) and (9, +3) become (7, +2) and (9, +4). It does not modify its input.
//
// keys[n] is the key by which rows[n] is grouped: either the row itself, or one spelling for all keys that the
// database treats as equal, such as Ann and ann.
func (p *plan) combineRows(rows, keys [][]any) (combinedRows, error) {
	combined := combinedRows{
		rows:    make([][]any, 0, len(rows)),
		indexes: make([]int, len(rows)),
	}

	remaining := p.indexesInKeyOrder(keys)
	for len(remaining) > 0 {
		var sameKey []int
		sameKey, remaining = p.cutFirstKey(keys, remaining)

		row, err := p.mergeRows(rows, sameKey)
		if err != nil {
			return combinedRows{}, err
		}
		for _, n := range sameKey {
			combined.indexes[n] = len(combined.rows)
		}
		combined.rows = append(combined.rows, row)
	}
	return combined, nil
}

// indexesInKeyOrder returns the indexes of keys in sorted order. Equal keys stay in arrival order.
func (p *plan) indexesInKeyOrder(keys [][]any) []int {
	// Most keys start with an integer. Comparing copies of it avoids several indirections per comparison.
	type sortKey struct {
		index     int
		first     int64
		isInteger bool
	}
	sorted := make([]sortKey, len(keys))
	for i, key := range keys {
		first, isInteger := key[0].(int64)
		sorted[i] = sortKey{index: i, first: first, isInteger: isInteger}
	}

	slices.SortFunc(sorted, func(a, b sortKey) int {
		if a.isInteger && b.isInteger && a.first != b.first {
			return cmp.Compare(a.first, b.first)
		}
		if order := p.compareKeys(keys[a.index], keys[b.index]); order != 0 {
			return order
		}
		return cmp.Compare(a.index, b.index)
	})

	order := make([]int, len(keys))
	for i, key := range sorted {
		order[i] = key.index
	}
	return order
}

// cutFirstKey splits sorted indexes of keys into those that share the first key, and the rest.
func (p *plan) cutFirstKey(keys [][]any, sorted []int) (sameKey, rest []int) {
	for n := 1; n < len(sorted); n++ {
		previous := keys[sorted[n-1]]
		current := keys[sorted[n]]
		if p.compareKeys(previous, current) != 0 {
			return sorted[:n], sorted[n:]
		}
	}
	return sorted, nil
}

func (p *plan) compareKeys(a, b []any) int {
	for i := range p.table.Key {
		if order := p.columns[i].Type.Compare(a[i], b[i]); order != 0 {
			return order
		}
	}
	return 0
}

// mergeRows merges the rows at the given indexes into one. With Insert, the first row wins.
func (p *plan) mergeRows(rows [][]any, indexes []int) (merged []any, err error) {
	first := rows[indexes[0]]
	if len(indexes) == 1 || p.table.Write == Insert {
		return first, nil
	}

	merged = slices.Clone(first)
	for _, n := range indexes[1:] {
		later := rows[n]
		for i := len(p.table.Key); i < len(later); i++ {
			merged[i], err = p.columns[i].mergeValues(merged[i], later[i])
			if err != nil {
				return nil, err
			}
		}
	}
	return merged, nil
}

// mergeStored merges each rows[n] with stored[n] in Go, and returns the rows to write.
func (p *plan) mergeStored(rows, stored [][]any) (merged [][]any, err error) {
	merged = make([][]any, len(rows))
	for n, row := range rows {
		merged[n], err = p.mergeStoredRow(row, stored[n])
		if err != nil {
			return nil, err
		}
	}
	return merged, nil
}

func (p *plan) mergeStoredRow(row, stored []any) ([]any, error) {
	merged := slices.Clone(row)
	for i := range p.columns {
		column := &p.columns[i]
		if !column.hasMerge() || isAbsent(row[i]) {
			continue
		}

		result, err := column.mergeValues(stored[i], row[i])
		if err != nil {
			return nil, err
		}
		// An unchanged value isn't written again, because that could change the format in which it is stored.
		if value.Equal(result, stored[i]) {
			result = value.Absent{}
		}
		merged[i] = result
	}
	return merged, nil
}

// omitFilled implements merge: first, by making a value absent if the locked row already has one. Using coalesce
// in SQL instead would convert the stored value to a common type, which may not even exist.
func (p *plan) omitFilled(rows, stored [][]any) [][]any {
	if !p.table.hasMergeFirst() {
		return rows
	}

	rest := make([][]any, len(rows))
	for n, row := range rows {
		rest[n] = slices.Clone(row)
		for i := range p.columns {
			if p.columns[i].Merge.KeepsStored() && stored[n][i] != nil {
				rest[n][i] = value.Absent{}
			}
		}
	}
	return rest
}

// countChangedByMerge returns how many of the stored rows a merge has to change.
func (p *plan) countChangedByMerge(rows, stored [][]any) (count int64) {
	for n, row := range rows {
		if p.mergeChangesRow(row, stored[n]) {
			count++
		}
	}
	return count
}

func (p *plan) mergeChangesRow(row, stored []any) bool {
	for i := range p.columns {
		column := &p.columns[i]
		if column.hasMerge() && column.isChangedBy(stored[i], row[i]) {
			return true
		}
	}
	return false
}

// hasAbsent reports whether any row has an absent value.
func (p *plan) hasAbsent(rows [][]any) bool {
	keyWidth := len(p.table.Key)
	return slices.ContainsFunc(rows, func(row []any) bool { return slices.ContainsFunc(row[keyWidth:], isAbsent) })
}

// fillAbsent prepares rows for an INSERT. An absent value stays absent if its column has a default. Otherwise it
// becomes 0 for a sum, and NULL for anything else.
func (p *plan) fillAbsent(rows [][]any) [][]any {
	if !p.hasAbsent(rows) {
		return rows
	}

	return lists.Map(rows, p.fillAbsentInRow)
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
		values := slices.DeleteFunc(slices.Clone(row), isAbsent)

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
