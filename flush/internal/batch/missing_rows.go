package batch

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A change may need a row that doesn't exist: the row that it updates, or the parent row of its foreign key. Such a
// change is parked, unless its mapping has no_row: drop.

// LimitDrops decides whether updates that find no row are dropped or parked, and stores the result in Row.IfMissing.
//
// Only mappings with no_row: drop can drop them. If such a mapping has never found a row, its primary key is probably
// wrong. It may then drop updates only if it has at most allowance(mapping) rows in the batch.
func (b *Batch) LimitDrops(allowance func(*route.Route) int) {
	counts := make(map[*route.Route]int)
	b.mayDrop = make(map[*route.Route]bool)
	for r, run := range ByRoute(b.Changes) {
		// A mapping can have several runs of rows. Its last run sees the total, and overwrites the earlier decisions.
		counts[r] += len(run)
		if r.DropsNoRow {
			b.mayDrop[r] = b.HasFoundRow(r) || counts[r] <= allowance(r)
		}
	}
	for r, run := range ByRoute(b.Changes) {
		ifMissing := b.MissingRowOutcome(r)
		for i := range run {
			run[i].IfMissing = ifMissing
		}
	}
}

// HasFoundRow reports whether this or an earlier worker has written a row for the mapping.
func (b *Batch) HasFoundRow(r *route.Route) bool {
	return r.HasFoundRow.Load() || b.Control.HasFoundRow(r.Name, r.Hash)
}

// MissingRowOutcome returns the outcome of a mapping's updates that find no row.
func (b *Batch) MissingRowOutcome(r *route.Route) Outcome {
	if b.mayDrop[r] {
		return Dropped
	}
	return Parked
}

// NoRowReason returns the reason for parking an update that found no row.
func (c *Change) NoRowReason() *rows.BadValue {
	if c.Route.DropsNoRow {
		return &rows.BadValue{Reason: fmt.Sprintf("the table %s has no row with %s, and the mapping has never found one, so it drops nothing: correct its key and retry",
			c.Route.Table.Name, c.DescribeKey())}
	}
	return &rows.BadValue{Reason: fmt.Sprintf("the table %s has no row with %s: insert the row and retry, set no_row: drop, or set write: upsert if the mapping has all that a new row needs",
		c.Route.Table.Name, c.DescribeKey())}
}

// MissingParents has one element for each of Row.TableRows, which names the table that lacks that row's parent. For
// example, {"", "users"} means that only the second row's parent is missing, from the table users.
type MissingParents []string

const noMissingParent = ""

// FirstTable returns the first table that lacks a parent row, or false if no parent is missing.
func (m MissingParents) FirstTable() (table string, found bool) {
	for _, table := range m {
		if table != noMissingParent {
			return table, true
		}
	}
	return "", false
}

func (m MissingParents) affectsAllRows() bool { return !slices.Contains(m, noMissingParent) }

func (m MissingParents) affectsRow(i int) bool { return i < len(m) && m[i] != noMissingParent }

// DropMissingParents drops the table rows whose parent rows are missing.
func (c *Change) DropMissingParents(missing MissingParents) {
	// A Row that replaces all table rows of its Redis key is written even if it ends up empty, because that write also
	// deletes the rows of removed elements.
	writesEmptySet := c.Route.ReplacesSet
	if missing.affectsAllRows() && !writesEmptySet {
		c.LacksParent = true
		return
	}
	c.Set = rowsWithParents(c.Set, missing)
	c.WithoutClock = rowsWithParents(c.WithoutClock, missing)
	c.SomeLackParents = true
}

func rowsWithParents(all [][]any, missing MissingParents) [][]any {
	kept := [][]any{} // not nil, because a Row with a nil Set writes its Cells instead
	for i, cells := range all {
		if !missing.affectsRow(i) {
			kept = append(kept, cells)
		}
	}
	return kept
}
