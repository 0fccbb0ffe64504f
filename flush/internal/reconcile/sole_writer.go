package reconcile

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Verify and load need to know which Redis entry a stored value came from. If two mappings both overwrite users.score,
// the row holds whichever value was flushed last, and a difference from the other proves nothing.

// whyNotComparable returns why a mapping's rows can't be derived from Redis, or "".
func whyNotComparable(all route.Routes, r *route.Route) string {
	switch {
	case r.Take:
		return "a take mapping removes entries from Redis, so there is nothing to compare"
	case r.Table.Write == dialect.Insert: // it never overwrites a row
		return ""
	}
	return whyNotSoleWriter(all, r, func(other *route.Route) bool { return toleratesOtherWriters(r) && toleratesOtherWriters(other) })
}

// toleratesOtherWriters reports whether a mapping's rows can be verified even if several entries write to the same row.
// That is true for a merge rule such as max. If a column is overwritten or accumulated, its value depends on the
// history of writes instead.
func toleratesOtherWriters(r *route.Route) bool {
	for _, c := range r.Table.Columns {
		isOverwritten := c.Merge == ""
		if isOverwritten || c.Merge.Accumulates() {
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
	// The columns that user code writes are unknown, and a mapping that only inserts changes no existing row.
	if other == r || other.IsCustom() || other.Table.Write == dialect.Insert {
		return ""
	}
	if !strings.EqualFold(other.Table.Name, r.Table.Name) || haveDisjointRows(r, other) {
		return ""
	}
	for i, c := range r.Table.Columns {
		cellIndex := len(r.Table.Key) + i                        // the primary key comes first
		getsCurrentTime := r.Mapper.Column(cellIndex).Now != nil // comparisons skip such a column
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
