package batch

import (
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// An update of a row that doesn't exist is parked, unless its mapping has the setting "no_row: drop". Dropping loses
// data, and a mapping that has never found a row probably has the wrong primary key, so its drops are limited.

// An Outlook is what the worker knows, before a write, about the row that an update may not find.
type Outlook struct {
	Row            RowProspect
	IsBehindInsert bool // an earlier change that may insert the row is waiting for a lock
	MayDrop        bool // see LimitDrops
}

// A RowProspect says whether a mapping may still insert a missing row that a change needs.
type RowProspect uint8

// The prospects, from the worst to the best.
const (
	RowIsGone      RowProspect = iota // the change may be dropped or parked
	RowMayBeParked                    // the change may be parked, but not dropped
	RowMayArrive                      // the change must wait
)

// ReasonParkedParent starts the reason for parking a change with RowMayBeParked instead of dropping it. Such a change
// doesn't count toward pausing its mapping.
const ReasonParkedParent = "its parent row is missing, but may still be inserted by "

// ParkedParentReason returns that reason. owner describes what may insert the row.
func ParkedParentReason(owner string) *rows.BadValue {
	const remedy = ", so it was not dropped: resolve any parked parents, paused mappings and stopped jobs, then retry"
	return &rows.BadValue{Reason: ReasonParkedParent + owner + remedy}
}

// LimitDrops sets Outlook.MayDrop. A mapping that has never found a row may drop its updates only if it has at most
// allowance(mapping) changes in the batch.
func (b *Batch) LimitDrops(allowance func(*route.Route) int) {
	changeCounts := make(map[*route.Route]int)
	for r, run := range ByRoute(b.Changes) {
		changeCounts[r] += len(run)
	}

	for r, run := range ByRoute(b.Changes) {
		mayDrop := r.DropsWithoutRow && (b.HasFoundRow(r) || changeCounts[r] <= allowance(r))
		if r.KeyedUpdate != nil {
			mayDrop = !r.ParksWithoutRow // its statements still run, so this only counts the miss
		}
		for i := range run {
			run[i].Outlook.MayDrop = mayDrop
		}
	}
}

// HasFoundRow reports whether this or an earlier worker has written a row for the mapping.
func (b *Batch) HasFoundRow(r *route.Route) bool {
	return r.HasFoundRow.Load() || b.Control.HasFoundRow(r.Name, r.Hash)
}

// NoRowAdvice ends the usual reason for parking an update that found no row.
const NoRowAdvice = "check the mapping's table and key; if they are correct, insert the row and retry, " +
	"set write: upsert to insert missing rows (even deleted ones) if nothing else inserts them, " +
	"or set " + flushstate.DropSetting + " to discard such values"

// NoRowReason returns the reason for parking an update that found no row.
func (c *Change) NoRowReason() *rows.BadValue {
	if table := c.Route.KeyedUpdate; table != nil {
		if !c.Route.ParksWithoutRow {
			return ParkedParentReason("another mapping for the table " + table.Qualified())
		}
		const format = "the table %s lacks the row that the sql updates: insert the row and retry, " +
			"or remove no_row to discard such values"
		return &rows.BadValue{Reason: fmt.Sprintf(format, table.Qualified())}
	}
	if c.Route.DropsWithoutRow && c.Outlook.Row == RowMayBeParked {
		return ParkedParentReason("another mapping for the table " + c.Route.Table.Name)
	}
	format := "the table %s has no row with %s: " + NoRowAdvice
	if c.Route.DropsWithoutRow {
		format = "the table %s has no row with %s, and the mapping has never found one, " +
			"so it drops nothing: correct its key and retry"
	}
	return &rows.BadValue{Reason: fmt.Sprintf(format, c.Route.Table.Name, c.DescribeKey())}
}
