package configguard

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file detects edits that would erase a column. If the column nick is renamed to nickname while the
// hashes in Redis still have the field nick, the next pass would set nickname to NULL in every row.

// A Sample holds some of a mapping's entries and some rows of its table. Each inner slice has one value per
// column.
type Sample struct {
	Entries  [][]any  // entries from Redis, converted to rows
	Stored   [][]any  // Stored[i] is the table's current row for Entries[i], or nil if it has none
	Rows     [][]any  // the table's first rows
	Defaults []string // the names of the columns that have a default
}

// checkStoredRows objects if a field that the edit adds seems to be misnamed, so that its fallback, such as NULL, would
// overwrite the values in existing rows.
func (rv *Reviewer) checkStoredRows(ctx context.Context, r *route.Route, e edit) objection {
	overwriting := lists.Filter(e.added, func(f rows.Fallback) bool { return !keepsColumnIfMissing(r, f) })
	if len(overwriting) == 0 {
		return objection{}
	}

	sample, err := rv.tables.Samples.ReadSample(ctx, r)
	if err != nil {
		return e.objectionForReadError(r, err)
	}
	// Consumed entries leave Redis, so an empty sample proves nothing about a take mapping.
	if r.Take && len(sample.Entries) == 0 {
		return objection{}
	}

	var all objection
	for _, f := range overwriting {
		column := r.Mapper.Column(f.ColumnIndex).Name
		if sample.hasValuesToLose(f, column) && sample.looksMisnamed(f, e) {
			all = all.join(e.objectionForErasedColumn(r, f.Field, column))
		}
	}
	return all
}

func (e edit) objectionForErasedColumn(r *route.Route, field, column string) objection {
	reason := fmt.Sprintf("Redis keys matching %s have no field %s, "+
		"so column %s of table %s would lose its values; %s; "+
		"to keep them while the field is missing, set absent: keep",
		r.Mapper.Keys.Text, field, column, r.Table.Name, e.adviseField())
	return objection{id: fmt.Sprintf(idErases, column, field), reason: reason}
}

// keepsColumnIfMissing reports whether a column keeps its stored value when its field is missing, as it does with
// "absent: keep" or a merge rule.
func keepsColumnIfMissing(r *route.Route, f rows.Fallback) bool {
	return f.Value == value.Absent{} || r.Mapper.Column(f.ColumnIndex).IsMerged
}

// hasValuesToLose reports whether the column that f fills holds any data.
func (s *Sample) hasValuesToLose(f rows.Fallback, column string) bool {
	var values []any
	for _, row := range slices.Concat(s.Stored, s.Rows) {
		if holdsValue(row, f) {
			values = append(values, row[f.ColumnIndex])
		}
	}

	// If the column has a default and all its values are equal, they are assumed to be that default.
	equalsFirst := func(v any) bool { return value.Equal(v, values[0]) }
	if slices.Contains(s.Defaults, column) && lists.Every(values, equalsFirst) {
		return false
	}
	return len(values) > 0
}

// looksMisnamed reports whether the sample suggests that the new field f has a different name in Redis.
func (s *Sample) looksMisnamed(f rows.Fallback, e edit) bool {
	missingCount := 0
	erasesAValue := false
	for i, entry := range s.Entries {
		// An entry without the field has the fallback value in its place.
		if value.Equal(entry[f.ColumnIndex], f.Value) {
			missingCount++
			if holdsValue(s.Stored[i], f) {
				erasesAValue = true
			}
		}
	}
	isAlwaysMissing := missingCount == len(s.Entries)

	// An edit that also removes a field may be a rename, as from nick to nickname, so either observation is enough.
	if e.removesFields() {
		return erasesAValue || isAlwaysMissing
	}
	// Otherwise f may simply be optional, and some entries are expected to lack it.
	return erasesAValue && isAlwaysMissing
}

// holdsValue reports whether a stored row exists, and has a value other than NULL or the fallback in the
// column of f.
func holdsValue(row []any, f rows.Fallback) bool {
	return row != nil && row[f.ColumnIndex] != nil && !value.Equal(row[f.ColumnIndex], f.Value)
}
