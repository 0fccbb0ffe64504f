package dialect

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// combinedRows have one row for each key, sorted by key.
type combinedRows struct {
	rows    [][]any
	indexes []int // for each input row, the index of its combined row
}

// sortKeys returns the indexes of keys in sorted order. Equal keys stay in arrival order.
func (p *plan) sortKeys(keys [][]any) []int {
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
		return cmp.Or(p.compareKeys(keys[a.index], keys[b.index]), a.index-b.index)
	})

	order := make([]int, len(keys))
	for i, key := range sorted {
		order[i] = key.index
	}
	return order
}

func (p *plan) compareKeys(a, b []any) int {
	for i := range p.table.Key {
		if order := p.columns[i].Type.Compare(a[i], b[i]); order != 0 {
			return order
		}
	}
	return 0
}

// combineRows merges the rows that have the same key, and sorts them. keys[n] is the key by which rows[n] is grouped:
// either the row itself, or one spelling for all keys that the database treats as equal, such as Ann and ann.
// It does not modify its input.
func (p *plan) combineRows(rows, keys [][]any) (combinedRows, error) {
	order := p.sortKeys(keys)
	out := combinedRows{rows: make([][]any, 0, len(rows)), indexes: make([]int, len(rows))}
	for len(order) > 0 {
		n := 1
		for n < len(order) && p.compareKeys(keys[order[n-1]], keys[order[n]]) == 0 {
			n++
		}
		sameKey := order[:n]
		order = order[n:]

		row, err := p.mergeRows(rows, sameKey)
		if err != nil {
			return combinedRows{}, err
		}
		for _, i := range sameKey {
			out.indexes[i] = len(out.rows)
		}
		out.rows = append(out.rows, row)
	}
	return out, nil
}

// mergeRows merges the rows at the given indexes into one. With Insert, the first row wins.
func (p *plan) mergeRows(rows [][]any, indexes []int) (merged []any, err error) {
	first := rows[indexes[0]]
	if len(indexes) == 1 || p.table.Write == Insert {
		return first, nil
	}
	merged = slices.Clone(first)
	for _, n := range indexes[1:] {
		for i := len(p.table.Key); i < len(rows[n]); i++ {
			merged[i], err = p.columns[i].mergeValues(merged[i], rows[n][i])
			if err != nil {
				return nil, err
			}
		}
	}
	return merged, nil
}

// mergeStored merges each rows[n] with stored[n] in Go, and returns the rows to write. A result that equals the
// stored value becomes absent, because writing it again could change the format in which it is stored.
func (p *plan) mergeStored(rows, stored [][]any) (merged [][]any, err error) {
	merged = make([][]any, len(rows))
	for n, row := range rows {
		merged[n] = slices.Clone(row)
		for i := range p.columns {
			c := &p.columns[i]
			if !c.hasMerge() || isAbsent(row[i]) {
				continue
			}
			merged[n][i], err = c.mergeValues(stored[n][i], row[i])
			if err != nil {
				return nil, err
			}
			if value.Equal(merged[n][i], stored[n][i]) {
				merged[n][i] = value.Absent{}
			}
		}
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
		for i := range p.columns {
			if c := &p.columns[i]; c.hasMerge() && c.isChangedBy(stored[n][i], row[i]) {
				count++
				break
			}
		}
	}
	return count
}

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

// withoutKeysOf returns the rows whose key doesn't occur in others.
func (p *plan) withoutKeysOf(rows, others [][]any) [][]any {
	if len(rows) == 0 {
		return nil
	}
	keys := make(map[string]bool, len(others))
	for _, row := range others {
		keys[p.encodeKey(row)] = true
	}
	return slices.DeleteFunc(slices.Clone(rows), func(row []any) bool { return keys[p.encodeKey(row)] })
}

// encodeKey returns a string that uniquely identifies a row's key.
// Each value is prefixed with its length, so (ab, c) becomes 2:ab1:c and differs from (a, bc).
func (p *plan) encodeKey(row []any) string {
	b := make([]byte, 0, 64)
	for _, v := range row[:len(p.table.Key)] {
		text := value.PlainText(v)
		if u, ok := v.(Unreadable); ok {
			text = fmt.Sprint(u.raw)
		}
		b = strconv.AppendInt(b, int64(len(text)), 10)
		b = append(b, ':')
		b = append(b, text...)
	}
	return string(b)
}

// mapKey returns a string under which a list of values can be stored in a map.
func mapKey(values []any) string { return fmt.Sprintf("%#v", values) }

// showKey formats a row's key for a message.
func (p *plan) showKey(row []any) string {
	return "(" + list(lists.Map(row[:len(p.table.Key)], value.Show)) + ")"
}
