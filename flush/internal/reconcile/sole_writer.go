package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Verify and load need to know which Redis entry a stored value came from. If two mappings both overwrite users.score,
// the row holds whichever value was flushed last, and a difference from the other proves nothing.

// whyNotComparable returns why a mapping's rows can't be derived from Redis, or "" if they can.
func whyNotComparable(all route.Routes, r *route.Route) string {
	if r.Take {
		return "a take mapping removes entries from Redis, so there is nothing to compare"
	}
	// A mapping that only inserts never overwrites a row, so it doesn't matter who else writes to it.
	if r.Table.Write == dialect.Insert {
		return ""
	}

	bothTolerate := func(other *route.Route) bool {
		return toleratesOtherWriters(r) && toleratesOtherWriters(other)
	}
	return whyNotSoleWriter(all, r, bothTolerate)
}

// toleratesOtherWriters reports whether a mapping's rows can be verified even if several entries write to the same row.
// That depends on how each column is merged. For an entry with the value 5, the stored value can be:
//
//	max           5 or more, whatever the other entries wrote
//	overwritten   anything: the last write wins
//	accumulated   anything: it depends on all earlier writes
func toleratesOtherWriters(r *route.Route) bool {
	return lists.Every(r.Table.Columns, func(c dialect.Column) bool {
		isOverwritten := c.Merge == ""
		return !isOverwritten && !c.Merge.Accumulates()
	})
}

// whyNotSoleWriter explains why a stored value of r may have been written by more than one entry. It returns ""
// if each value has a single source.
//
// The entries of a mapping, including r itself, don't count as other writers if mayShareRows returns true for it.
func whyNotSoleWriter(all route.Routes, r *route.Route, mayShareRows func(*route.Route) bool) string {
	if r.IsCustom() {
		return "the mapping runs its own statements, so the rows it writes are unknown"
	}

	// Entries of r itself may collide: views:7:mon and views:7:tue share a row if the primary key omits the day.
	if !mayShareRows(r) {
		if err := r.Mapper.CheckOwnRows(); err != nil {
			return err.Error()
		}
	}

	for _, other := range all {
		if other == r || !canUpdateRowsOf(other, r) {
			continue
		}
		if column, ok := sharedColumn(r, other); ok && !mayShareRows(other) {
			return fmt.Sprintf("the mapping %s also writes the column %q", other.Name, column)
		}
	}
	return ""
}

// canUpdateRowsOf reports whether other is known to be able to update a row that r writes.
func canUpdateRowsOf(other, r *route.Route) bool {
	// The columns that user code writes are unknown, and a mapping that only inserts changes no existing row.
	if other.IsCustom() || other.Table.Write == dialect.Insert {
		return false
	}
	sameTable := strings.EqualFold(other.Table.Name, r.Table.Name)
	return sameTable && !haveDisjointRows(r, other)
}

// haveDisjointRows reports whether two mappings set a primary key column to different constants, such as
// kind = "post" and kind = "video".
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

// sharedColumn returns a column outside the primary key that both mappings write. It leaves out the columns that
// r sets to the current time, because comparisons skip those.
func sharedColumn(r, other *route.Route) (name string, ok bool) {
	for i, column := range r.Table.Columns {
		cellIndex := len(r.Table.Key) + i
		if getsCurrentTime := r.Mapper.Column(cellIndex).Now != nil; getsCurrentTime {
			continue
		}
		if columnIndex(other.Table.Columns, column.Name) >= 0 {
			return column.Name, true
		}
	}
	return "", false
}

// columnIndex returns the index of the named column, or -1.
func columnIndex(columns []dialect.Column, name string) int {
	return slices.IndexFunc(columns, func(c dialect.Column) bool { return strings.EqualFold(c.Name, name) })
}
