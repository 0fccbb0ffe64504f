package batch

import (
	"fmt"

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
