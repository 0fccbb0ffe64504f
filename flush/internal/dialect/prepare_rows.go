package dialect

import (
	"cmp"
	"slices"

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
