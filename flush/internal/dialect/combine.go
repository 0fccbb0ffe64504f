package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"reflect"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// combinedRows have one row for each key, sorted by key.
type combinedRows struct {
	rows   [][]any
	places []int // for each row that has arrived, the one that it is a part of
}

// combineRows combines the rows that have the same key in keys. It copies a row before it changes it.
func (p *plan) combineRows(rows, keys [][]any) (combinedRows, error) {
	compare := func(a, b int) int {
		for i := range p.table.Key {
			if order := p.columns[i].Type.Compare(keys[a][i], keys[b][i]); order != 0 {
				return order
			}
		}
		return 0
	}
	order := make([]int, len(rows))
	for i := range order {
		order[i] = i
	}
	slices.SortFunc(order, func(a, b int) int { return cmp.Or(compare(a, b), a-b) })
	out := combinedRows{make([][]any, 0, len(rows)), make([]int, len(rows))}
	isCopy := false
	for n, i := range order {
		switch last := len(out.rows) - 1; {
		case n == 0 || compare(order[n-1], i) != 0:
			out.rows, isCopy = append(out.rows, rows[i]), false
		case p.table.Write != Insert:
			if !isCopy {
				out.rows[last], isCopy = slices.Clone(out.rows[last]), true
			}
			if err := p.mergeInto(out.rows[last], rows[i]); err != nil {
				return out, err
			}
		}
		out.places[i] = len(out.rows) - 1
	}
	return out, nil
}

func (p *plan) mergeInto(row, later []any) (err error) {
	for i := len(p.table.Key); i < len(row) && err == nil; i++ {
		row[i], err = p.columns[i].mergeValues(row[i], later[i])
	}
	return err
}

func (c *Column) mergeValues(old, later any) (merged any, err error) {
	if u, is := old.(Unreadable); is && c.Merge != value.First { // such as a decimal with the noise of the application's floats
		if _, isFloat := u.raw.(float64); !isFloat || c.Type.Kind != value.Decimal {
			return nil, fmt.Errorf("%w: the column %q has %s, which is no %s", errMerge, c.Name, u.Text, c.Type)
		}
		old, err = c.Type.Convert(value.Spell(u.raw), value.Rules{})
	}
	if err == nil {
		merged, err = c.Merge.Combine(c.Type, old, later)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: in the column %q, %w", errMerge, c.Name, err)
	}
	return merged, nil
}

// mergeStored returns rows with the results of their merges. A column that keeps its value becomes absent, so
// that it keeps its spelling too.
func (p *plan) mergeStored(rows, stored [][]any) (merged [][]any, err error) {
	merged = make([][]any, len(rows))
	for n, row := range rows {
		merged[n] = slices.Clone(row)
		for i := range p.columns {
			if c := &p.columns[i]; c.Merge != "" && !isAbsent(row[i]) {
				if merged[n][i], err = c.mergeValues(stored[n][i], row[i]); err != nil {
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

// omitFilled returns rows in which a column with First is absent if the locked row has a value for it. A coalesce in
// the statement would pass the stored value through a type that it has in common with the sent one, if there is any.
func (p *plan) omitFilled(rows, stored [][]any) [][]any {
	if !p.table.keepsFirst() {
		return rows
	}
	rest := make([][]any, len(rows))
	for n, row := range rows {
		rest[n] = slices.Clone(row)
		for i := range p.columns {
			if p.columns[i].Merge == value.First && stored[n][i] != nil {
				rest[n][i] = value.Absent{}
			}
		}
	}
	return rest
}

// isChangedBy reports whether writing v has to change a column that has stored.
func (c *Column) isChangedBy(stored, v any) bool {
	if _, is := stored.(Unreadable); is {
		return !isAbsent(v) && (c.Merge == "" || (c.Merge == value.Add && !value.Equal(v, c.zero())))
	}
	merged, err := c.mergeValues(stored, v)
	return err != nil || !value.Equal(merged, stored)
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

func (c *Column) zero() any {
	zero, _ := c.Type.Convert("0", value.Rules{}) // every type of numbers has it
	return zero
}

// isSameStored compares two values that were read, which may be Unreadable.
func isSameStored(a, b any) bool { return value.Equal(a, b) || reflect.DeepEqual(a, b) }

// maxCompared is how many keys the database compares with each other in one query.
const maxCompared = 1000

// unifyKeys returns the keys of rows, with one spelling for all values that their column takes as equal.
func (w *writer) unifyKeys(ctx context.Context, rows [][]any) ([][]any, error) {
	keys := make([][]any, len(rows))
	for n, row := range rows {
		keys[n] = slices.Clone(row[:len(w.plan.table.Key)])
	}
	for _, i := range w.plan.vagueKeys {
		from, equal, args, err := w.db.server.listKeys(w.plan, i, rows)
		if err != nil {
			return nil, err
		}
		err = query(ctx, w.tx, func(found *sql.Rows) error {
			var n, earliest int
			err := found.Scan(&n, &earliest)
			keys[n][i] = rows[earliest][i]
			return err
		}, "SELECT n, earliest FROM (SELECT n, min(n) OVER (PARTITION BY "+equal+") AS earliest FROM ("+from+") AS a) AS b WHERE n <> earliest"+allRows, args...)
		if err != nil {
			return nil, err
		}
	}
	return keys, nil
}

func isAbsent(v any) bool {
	_, is := v.(value.Absent)
	return is
}

func (p *plan) hasAbsent(rows [][]any) bool {
	return slices.ContainsFunc(rows, func(row []any) bool { return slices.ContainsFunc(row[len(p.table.Key):], isAbsent) })
}

// fillAbsent returns new rows in which only columns with a default are absent. The others get NULL, or 0 for Add.
func (p *plan) fillAbsent(rows [][]any) [][]any {
	if !p.hasAbsent(rows) {
		return rows
	}
	filled := make([][]any, len(rows))
	for n, row := range rows {
		filled[n] = slices.Clone(row)
		for i, v := range row {
			switch {
			case !isAbsent(v) || p.fits[i].hasDefault:
			case p.columns[i].Merge == value.Add:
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

// withoutAbsent returns a plan for the columns that a row has.
func (p *plan) withoutAbsent(row []any) *plan {
	part := &plan{table: p.table, name: p.name, tableFacts: p.tableFacts, texts: make(map[textKey]string)}
	for i, v := range row {
		if !isAbsent(v) {
			part.columns, part.names, part.fits = append(part.columns, p.columns[i]), append(part.names, p.names[i]), append(part.fits, p.fits[i])
		}
	}
	return part
}
