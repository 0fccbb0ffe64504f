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

// A Difference describes one value that differs between Redis and the database. See flush.Difference for its fields.
type Difference struct{ Key, Table, Column, Redis, Database, Entry string }

// An expectation defines what counts as a match. Given a stored row and the corresponding row built from Redis, it
// returns the values that the stored row must have.
type expectation func(t *dialect.Table, stored, fromRedis []any) ([]any, error)

// afterFlush is the expectation of plan and verify: a stored row matches if a flush would leave it unchanged. For
// example, with merge: max, a stored 10 matches a 7 in Redis.
var afterFlush expectation = (*dialect.Table).Predict

// asInRedis is the expectation of load: a stored row matches only if it equals the values in Redis, regardless of merge
// rules. A field that is missing in Redis matches only NULL, because the application would restart its count from 0.
func asInRedis(_ *dialect.Table, _, row []any) ([]any, error) {
	row = slices.Clone(row)
	for i := range row {
		if row[i] == (value.Absent{}) {
			row[i] = nil
		}
	}
	return row, nil
}

// compareRows returns the differences between one Redis key or entry and its stored rows, or nil if they match.
func compareRows(entry *batch.Row, stored [][]any, expect expectation) (result []Difference) {
	r := entry.Route
	redisRows := entry.TableRows()
	add := func(differences ...rows.Difference) {
		for _, d := range differences {
			result = append(result, Difference{
				Key:      entry.Mark.Key,
				Entry:    entry.ItemName(),
				Table:    r.Name,
				Column:   d.Column,
				Redis:    d.Redis,
				Database: d.Database,
			})
		}
	}
	counterparts, surplus := r.Mapper.PairRows(redisRows, stored)
	replaced := findReplaced(r, redisRows)
	for i, redisRow := range redisRows {
		if replaced[i] {
			continue
		}
		storedRow := counterparts[i]
		if storedRow == nil {
			if !r.DropsNoRow {
				add(rows.Difference{Redis: r.Mapper.DescribeRow(redisRow), Database: "no row"})
			}
			continue
		}
		expected, err := expect(r.Table, storedRow, redisRow)
		if err != nil {
			add(rows.Difference{Redis: "a row", Database: err.Error()})
			continue
		}
		add(r.Mapper.CompareRow(expected, storedRow)...)
	}
	for _, storedRow := range surplus {
		add(rows.Difference{Redis: "no " + r.Mapper.ElementField, Database: r.Mapper.DescribeRow(storedRow)})
	}
	return result
}

// findReplaced returns the indexes of the rows that are overwritten by a later row with the same primary key. This can
// happen when a mapping with a path builds a row from each element of a JSON array.
func findReplaced(r *route.Route, redisRows [][]any) map[int]bool {
	if !r.HasPath {
		return nil
	}
	replaced := make(map[int]bool)
	lastIndex := make(map[string]int)
	for i, cells := range redisRows {
		id := rowID(r.Table, cells)
		if earlier, known := lastIndex[id]; known {
			replaced[earlier] = true
		}
		lastIndex[id] = i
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
	return whyNotSoleWriter(all, r, func(other *route.Route) bool { return toleratesOtherWriters(r) && toleratesOtherWriters(other) })
}

// toleratesOtherWriters reports whether a mapping's rows can be verified even if several entries write to the same row.
// That is true for a merge rule such as max. If a column is overwritten or accumulated, its value depends on the
// history of writes instead.
func toleratesOtherWriters(r *route.Route) bool {
	for _, c := range r.Table.Columns {
		if c.Merge == "" || c.Merge.Accumulates() {
			return false
		}
	}
	return true
}

// whyNotSoleWriter explains why a stored value of r may have been written by more than one entry, either of r itself or
// of another mapping. It returns "" if each value has a single source. It skips the mappings for which mayShareRows
// returns true, including r.
func whyNotSoleWriter(all route.Routes, r *route.Route, mayShareRows func(*route.Route) bool) string {
	if r.IsCustom() {
		return "the mapping runs its own statements, so the rows it writes are unknown"
	}
	if !mayShareRows(r) {
		if err := r.Mapper.CheckOwnRows(); err != nil {
			return err.Error()
		}
	}
	for _, other := range all {
		if column := sharedColumn(r, other); column != "" && !mayShareRows(other) {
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
		cellIndex := len(r.Table.Key) + i // the primary key comes first
		getsCurrentTime := r.Mapper.Column(cellIndex).Now != nil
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
