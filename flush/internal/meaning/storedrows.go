package meaning

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file detects edits that would erase a column. If the column nick is renamed to nickname while the hashes in Redis
// still have the field nick, the next pass would set nickname to NULL in every row.

// A Sample holds some of a mapping's entries and some rows of its table. Each inner slice has one value per column.
type Sample struct {
	Entries  [][]any  // entries from Redis, converted to rows
	Stored   [][]any  // Stored[i] is the table's current row for Entries[i], or nil if it has none
	Rows     [][]any  // the table's first rows
	Defaults []string // the columns that have a default
}

// checkStoredRows objects if an edit would erase values in the rows that exist.
func (rv *Reviewer) checkStoredRows(ctx context.Context, r *route.Route, e edit) (all objection) {
	added := slices.DeleteFunc(slices.Clone(e.added), func(f rows.Fallback) bool { return keepsColumnIfMissing(r, f) })
	if len(added) == 0 {
		return objection{}
	}
	sample, err := rv.tables.Samples.ReadSample(ctx, r)
	if err != nil {
		return e.objectToUnread(r, err)
	}
	if r.Take && len(sample.Entries) == 0 { // consumed entries leave Redis, so an empty sample proves nothing
		return objection{}
	}
	for _, f := range added {
		column := r.Mapper.Column(f.ColumnIndex).Name
		hasDefault := slices.Contains(sample.Defaults, column)
		if !sample.hasValuesToLose(f, hasDefault) || !sample.wouldErase(f, e) {
			continue
		}
		reason := fmt.Sprintf("Redis keys matching %s have no field %s, so column %s of table %s would lose its values; %s; "+
			"to keep them while the field is missing, set absent: keep",
			r.Mapper.Keys.Text, f.Field, column, r.Table.Name, e.adviseField())
		all = all.join(objection{id: "erases " + column + " " + f.Field, reason: reason})
	}
	return all
}

// keepsColumnIfMissing reports whether a column keeps its stored value when its field is missing, as it does with
// "absent: keep" or a merge rule.
func keepsColumnIfMissing(r *route.Route, f rows.Fallback) bool {
	return f.Value == value.Absent{} || r.Mapper.Column(f.ColumnIndex).IsMerged
}

// hasValuesToLose reports whether the column of f holds any data. If the column has a default and all its values are
// equal, they are assumed to be that default.
func (s *Sample) hasValuesToLose(f rows.Fallback, hasDefault bool) bool {
	var values []any
	for _, row := range slices.Concat(s.Stored, s.Rows) {
		if holdsValue(row, f) {
			values = append(values, row[f.ColumnIndex])
		}
	}
	if hasDefault {
		return slices.ContainsFunc(values, func(v any) bool { return !value.Equal(v, values[0]) })
	}
	return len(values) > 0
}

// wouldErase reports whether the new field f would erase stored values. If the edit also removes a field, f may be its
// replacement, so one erased value is enough, and so is a sample in which no entry has f. Otherwise f may be optional,
// so an erased value counts only if no entry has f.
func (s *Sample) wouldErase(f rows.Fallback, e edit) bool {
	var anyHasField, anyErases bool
	for i, entry := range s.Entries {
		if hasField := !value.Equal(entry[f.ColumnIndex], f.Value); hasField { // a missing field yields the fallback
			anyHasField = true
		} else if holdsValue(s.Stored[i], f) {
			anyErases = true
		}
	}
	if e.removesFields() {
		return anyErases || !anyHasField
	}
	return anyErases && !anyHasField
}

// holdsValue reports whether a stored row exists, and has a value other than NULL or the fallback in the column of f.
func holdsValue(row []any, f rows.Fallback) bool {
	return row != nil && row[f.ColumnIndex] != nil && !value.Equal(row[f.ColumnIndex], f.Value)
}
