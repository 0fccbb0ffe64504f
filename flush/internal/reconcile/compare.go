package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Difference is documented at flush.Difference.
type Difference struct{ Key, Table, Column, Redis, Database, Entry string }

// An expectation returns what a stored row should have, for the row that Redis gives.
type expectation func(t *dialect.Table, stored, row []any) ([]any, error)

// afterFlush expects what a flush would make of the stored row. So with merge: max, the stored value may be larger.
var afterFlush expectation = (*dialect.Table).Predict

// asInRedis expects the values of Redis, whatever a flush would keep. A missing field differs from a stored value,
// because the application would count it from 0.
func asInRedis(_ *dialect.Table, _, row []any) ([]any, error) {
	row = slices.Clone(row)
	for i := range row {
		if row[i] == (value.Absent{}) {
			row[i] = nil
		}
	}
	return row, nil
}

// compareRows returns the differences between a row of a batch and what the table has for it.
func compareRows(row *batch.Row, stored [][]any, expect expectation) (list []Difference) {
	r := row.Route
	wanted := row.TableRows()
	add := func(differences ...rows.Difference) {
		for _, d := range differences {
			list = append(list, Difference{
				Key:      row.Mark.Key,
				Entry:    row.ItemName(),
				Table:    r.Name,
				Column:   d.Column,
				Redis:    d.Redis,
				Database: d.Database,
			})
		}
	}
	pairs, surplus := r.Mapper.PairRows(wanted, stored)
	replaced := findReplaced(r, wanted)
	for i, cells := range wanted {
		if replaced[i] {
			continue
		}
		if pairs[i] == nil {
			if !r.DropsNoRow {
				add(rows.Difference{Redis: r.Mapper.DescribeRow(cells), Database: "no row"})
			}
			continue
		}
		want, err := expect(r.Table, pairs[i], cells)
		if err != nil {
			add(rows.Difference{Redis: "a row", Database: err.Error()})
			continue
		}
		add(r.Mapper.CompareRow(want, pairs[i])...)
	}
	for _, cells := range surplus {
		add(rows.Difference{Redis: "no " + r.Mapper.ElementField, Database: r.Mapper.DescribeRow(cells)})
	}
	return list
}

// findReplaced returns the indexes of the elements whose row a later element sets again.
func findReplaced(r *route.Route, wanted [][]any) map[int]bool {
	if !r.HasPath {
		return nil
	}
	replaced := make(map[int]bool)
	last := make(map[string]int)
	for i, cells := range wanted {
		id := rowID(r.Table, cells)
		if earlier, known := last[id]; known {
			replaced[earlier] = true
		}
		last[id] = i
	}
	return replaced
}

// describeParking describes a key or entry whose value can't become a row.
func describeParking(p *batch.Parking) Difference {
	return Difference{
		Key:      p.Mark.Key,
		Entry:    p.Entry,
		Table:    p.Table,
		Column:   p.Column,
		Redis:    "no value for a row: " + p.Reason,
		Database: "not compared",
	}
}

// whyNotComparable returns why a mapping's rows can't be derived from Redis, or "".
func whyNotComparable(all route.Routes, r *route.Route) string {
	switch {
	case r.Take:
		return "a take mapping removes entries from Redis, so there is nothing to compare"
	case r.Table.Write == dialect.Insert:
		return ""
	}
	return whyNotSoleWriter(all, r, func(other *route.Route) bool {
		dependsOnHistory := func(c dialect.Column) bool { return c.Merge == "" || c.Merge.Accumulates() }
		return !slices.ContainsFunc(slices.Concat(r.Table.Columns, other.Table.Columns), dependsOnHistory)
	})
}

// whyNotSoleWriter returns why a value in the table may come from more than one entry, or "". Mappings that are
// harmless do not count, and r may be one of them.
func whyNotSoleWriter(all route.Routes, r *route.Route, isHarmless func(*route.Route) bool) string {
	if r.IsCustom() {
		return "the mapping runs its own statements, so the rows it writes are unknown"
	}
	if !isHarmless(r) {
		if err := r.Mapper.CheckOwnRows(); err != nil {
			return err.Error()
		}
	}
	for _, other := range all {
		if column := sharedColumn(r, other); column != "" && !isHarmless(other) {
			return fmt.Sprintf("the mapping %s also writes the column %q", other.Name, column)
		}
	}
	return ""
}

// sharedColumn returns a column of r that another mapping can change in the same row, or "".
func sharedColumn(r, other *route.Route) string {
	if other == r || other.IsCustom() || other.Table.Write == dialect.Insert {
		return ""
	}
	if !strings.EqualFold(other.Table.Name, r.Table.Name) || haveDisjointRows(r, other) {
		return ""
	}
	for i, c := range r.Table.Columns {
		getsCurrentTime := r.Mapper.Column(len(r.Table.Key)+i).Now != nil
		if !getsCurrentTime && columnIndex(other.Table.Columns, c.Name) >= 0 {
			return c.Name
		}
	}
	return ""
}

// haveDisjointRows reports whether two mappings set a primary key column to different constants.
func haveDisjointRows(r, other *route.Route) bool {
	for i, c := range r.Table.Key {
		otherIndex := columnIndex(other.Table.Key, c.Name)
		if otherIndex < 0 {
			continue
		}
		ours := r.Mapper.Constant(i)
		theirs := other.Mapper.Constant(otherIndex)
		if ours != nil && theirs != nil && !value.Equal(ours, theirs) {
			return true
		}
	}
	return false
}

func columnIndex(columns []dialect.Column, name string) int {
	return slices.IndexFunc(columns, func(c dialect.Column) bool { return strings.EqualFold(c.Name, name) })
}
