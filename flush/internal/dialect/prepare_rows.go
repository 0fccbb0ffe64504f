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
	rows   [][]any
	places []int // for each row that has arrived, the one that it is a part of
}

// sortKeys returns the indexes of the keys in their order, and those of equal ones in the order of their arrival.
func (p *plan) sortKeys(keys [][]any) []int {
	order := make([]int, len(keys))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(p.compareKeys(keys[a], keys[b]), a-b) })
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

// combineRows combines the rows that have the same key in keys. It copies a row before it changes it.
func (p *plan) combineRows(rows, keys [][]any) (combinedRows, error) {
	order := p.sortKeys(keys)
	out := combinedRows{make([][]any, 0, len(rows)), make([]int, len(rows))}
	isCopy := false
	for n, i := range order {
		switch last := len(out.rows) - 1; {
		case n == 0 || p.compareKeys(keys[order[n-1]], keys[i]) != 0:
			out.rows, isCopy = append(out.rows, rows[i]), false
		case p.table.Write != Insert:
			if !isCopy {
				out.rows[last], isCopy = slices.Clone(out.rows[last]), true
			}
			for c := len(p.table.Key); c < len(rows[i]); c++ {
				merged, err := p.columns[c].mergeValues(out.rows[last][c], rows[i][c])
				if err != nil {
					return out, err
				}
				out.rows[last][c] = merged
			}
		}
		out.places[i] = len(out.rows) - 1
	}
	return out, nil
}

// mergeStored returns rows with the results of their merges. A column that keeps its value becomes absent, so
// that it keeps its format too.
func (p *plan) mergeStored(rows, stored [][]any) (merged [][]any, err error) {
	merged = make([][]any, len(rows))
	for n, row := range rows {
		merged[n] = slices.Clone(row)
		for i := range p.columns {
			if c := &p.columns[i]; c.Merge != "" && !isAbsent(row[i]) {
				merged[n][i], err = c.mergeValues(stored[n][i], row[i])
				if err != nil {
					return nil, err
				}
				if value.Equal(merged[n][i], stored[n][i]) {
					merged[n][i] = value.Absent{}
				}
			}
		}
	}
	return merged, nil
}

// omitFilled returns rows in which a column that keeps its stored value is absent if the locked row has one. A coalesce in
// the statement would pass the stored value through a type that it has in common with the sent one, if there is any.
func (p *plan) omitFilled(rows, stored [][]any) [][]any {
	if !p.table.keepsStored() {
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

// countMerging returns how many of the stored rows a merge has to change.
func (p *plan) countMerging(rows, stored [][]any) (count int64) {
	for n, row := range rows {
		for i := range p.columns {
			if c := &p.columns[i]; c.Merge != "" && c.isChangedBy(stored[n][i], row[i]) {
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

// fillAbsent returns new rows in which only columns with a default are absent. The others get NULL, or 0 if they accumulate.
func (p *plan) fillAbsent(rows [][]any) [][]any {
	if !p.hasAbsent(rows) {
		return rows
	}
	filled := make([][]any, len(rows))
	for n, row := range rows {
		filled[n] = slices.Clone(row)
		for i, v := range row {
			switch {
			case !isAbsent(v) || (p.fits[i].column != nil && p.fits[i].column.hasDefault): // it stays as it is
			case p.columns[i].Merge.Accumulates():
				filled[n][i] = p.columns[i].zero()
			default:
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

// groupByColumns groups rows by the columns that they have. Rows without a key keep their order.
func (p *plan) groupByColumns(rows [][]any) (groups []rowGroup) {
	if !p.hasAbsent(rows) {
		return []rowGroup{{p, rows}}
	}
	places := make(map[string]int)
	mask := make([]byte, len(p.columns))
	for _, row := range rows {
		clear(mask)
		values := make([]any, 0, len(row))
		for i, v := range row {
			if !isAbsent(v) {
				mask[i], values = 1, append(values, v)
			}
		}
		place, has := places[string(mask)]
		if !has || (len(p.table.Key) == 0 && (place < len(groups)-1 || len(values) == 0)) { // DEFAULT VALUES makes one row
			place = len(groups)
			places[string(mask)] = place
			groups = append(groups, rowGroup{plan: p.withoutAbsent(row)})
		}
		groups[place].rows = append(groups[place].rows, values)
	}
	return groups
}

// withoutKeysOf returns the rows whose keys are not those of others.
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

// encodeKey returns a text that only rows with the same key have.
func (p *plan) encodeKey(row []any) string {
	b := make([]byte, 0, 64)
	for _, v := range row[:len(p.table.Key)] {
		text := value.Spell(v)
		if u, is := v.(Unreadable); is {
			text = fmt.Sprint(u.raw)
		}
		b = append(append(strconv.AppendInt(b, int64(len(text)), 10), ':'), text...)
	}
	return string(b)
}

// showKey returns the key of a row for people.
func (p *plan) showKey(row []any) string {
	return "(" + list(lists.Map(row[:len(p.table.Key)], value.Show)) + ")"
}
