package batch

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An Outcome is what happened to an entry. Every entry has exactly one.
type Outcome uint8

// The outcomes.
const (
	Written   Outcome = iota
	Unchanged         // the table row already has these values
	Waiting           // the worker retries it automatically
	Parked            // it can't be written
	Dropped           // by an operator, or by no_row: drop because its row or parent row is missing
)

// Outcome returns the row's outcome after the last transaction.
func (r *Row) Outcome() Outcome {
	switch {
	case r.IsForTable():
		return r.Result
	case r.LacksParent:
		return Dropped
	case r.Taken.Cause == nil: // an operator asked to drop the entry
		return Dropped
	case r.Taken.Cause.Code == CodeBusy, r.Taken.Cause.Reason == ReasonWaits:
		return Waiting
	}
	return Parked
}

// IsForTable reports whether the row is sent to its mapping's table, rather than parked or dropped beforehand.
func (r *Row) IsForTable() bool {
	if r.LacksParent {
		return false
	}
	if r.Taken == nil {
		return true
	}
	dropRequested := r.Taken.Retry != nil && r.Taken.Retry.IsDrop
	return r.Taken.Cause == nil && !dropRequested
}

// LacksRow reports whether the last transaction parked or dropped the entry because it found no row to update.
func (r *Row) LacksRow() bool { return r.IsForTable() && (r.Result == Parked || r.Result == Dropped) }

// ClearResult discards the result of the last transaction.
func (r *Row) ClearResult() {
	r.Result = Written
	if r.Taken != nil {
		r.Taken.Sum = nil
	}
}

// LimitDrops decides whether updates that find no row are dropped or parked, and stores the result in Row.IfMissing.
//
// Only mappings with no_row: drop can drop them. If such a mapping has never found a row, its primary key is probably
// wrong. It may then drop updates only if it has at most allowance(mapping) rows in the batch.
func (b *Batch) LimitDrops(allowance func(*route.Route) int) {
	counts := make(map[*route.Route]int)
	b.mayDrop = make(map[*route.Route]bool)
	for r, run := range ByRoute(b.Rows) {
		counts[r] += len(run)
		if r.DropsNoRow {
			b.mayDrop[r] = b.HasFoundRow(r) || counts[r] <= allowance(r)
		}
	}
	for r, run := range ByRoute(b.Rows) {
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
func (r *Row) NoRowReason() *rows.BadValue {
	if r.Route.DropsNoRow {
		return &rows.BadValue{Reason: fmt.Sprintf("the table %s has no row with %s, and the mapping has never found one, so it drops nothing: correct its key and retry",
			r.Route.Table.Name, r.DescribeKey())}
	}
	return &rows.BadValue{Reason: fmt.Sprintf("the table %s has no row with %s: insert the row and retry, set no_row: drop, or set write: upsert if the mapping has all that a new row needs",
		r.Route.Table.Name, r.DescribeKey())}
}

// Parking returns the record that parks a row whose value is still in its Redis key.
func (r *Row) Parking(bad *rows.BadValue) Parking {
	p := NewParking(r.Route.Name, r.Mark, r.Entry, bad)
	p.IsInRedis = !r.IsDelete
	writesWholeKey := r.Entry == wholeKey && !r.IsDelete
	if writesWholeKey && (r.Route.ReplacesSet || r.Route.DeletesEntries) {
		p.noteBlockedDeletes()
	}
	if (r.Route.IsPaged || r.IsDelete) && r.Item != nil {
		p.Kind = ledger.ItemEntry
		p.Item = r.Item
		p.Field = preview(r.Item.Name)
		p.Value = preview(r.Item.Value)
	}
	return p
}

// Refuse marks a consumed entry as invalid, so that the transaction stores it in lockkeeper_parked instead of its
// table.
func (r *Row) Refuse(bad *rows.BadValue) {
	r.Taken.Cause = &ledger.Cause{Table: r.Route.Name, Column: bad.Column, Reason: bad.Reason}
}

// Doubt makes the transaction park a consumed entry as in doubt: it may already have been written.
func (r *Row) Doubt(isProbablyWritten bool) {
	r.Refuse(&rows.BadValue{Reason: ledger.ReasonRestored})
	if isProbablyWritten {
		r.Taken.Cause.Code = CodeProbablyWritten
	}
}

// AwaitMapping parks a consumed entry until its mapping resumes, so that it doesn't block later staged batches.
func (r *Row) AwaitMapping() {
	if r.IsForTable() {
		r.Refuse(&rows.BadValue{Reason: ReasonWaits})
	}
}

// AwaitRow parks a consumed entry until its row is unlocked.
func (r *Row) AwaitRow() { r.Taken.Cause = &busyCause }

// AwaitParent parks a consumed entry until the next attempt to find its parent row.
func (r *Row) AwaitParent() { r.Taken.Cause = &parentCause }

// AwaitsParent reports whether the row was parked by AwaitParent.
func (r *Row) AwaitsParent() bool { return r.Taken != nil && r.Taken.Cause == &parentCause }

// DropMissingParents drops the table rows whose parent rows are missing. parentTables[i] names the table that lacks
// the parent of TableRows()[i], and is "" if no parent of that row is missing.
func (r *Row) DropMissingParents(parentTables []string) {
	allMissing := !slices.Contains(parentTables, "")
	if allMissing && !r.Route.ReplacesSet { // an empty set is still written, to delete the rows of removed elements
		r.LacksParent = true
		return
	}
	r.Set = rowsWithParents(r.Set, parentTables)
	r.WithoutClock = rowsWithParents(r.WithoutClock, parentTables)
	r.SomeLackParents = true
}

func rowsWithParents(all [][]any, parentTables []string) [][]any {
	kept := [][]any{} // not nil, which would mean that the Row has no Set
	for i, cells := range all {
		if i >= len(parentTables) || parentTables[i] == "" {
			kept = append(kept, cells)
		}
	}
	return kept
}

// parkingCause returns why a consumed entry is stored in lockkeeper_parked, or nil if it isn't.
func (r *Row) parkingCause() *ledger.Cause {
	switch {
	case !r.IsForTable():
		return r.Taken.Cause
	case r.Result == Waiting:
		return &busyCause
	case r.Result == Parked:
		return &ledger.Cause{Reason: r.NoRowReason().Reason}
	}
	return nil
}

// MayAddUp reports whether the transaction parks the row and may merge it into an entry parked for the same reason.
func (r *Row) MayAddUp() bool {
	if r.Taken == nil {
		return false
	}
	cause := r.parkingCause()
	if cause == nil || cause.Code == CodeProbablyWritten {
		return false
	}
	if r.AwaitsParent() {
		return false // it would inherit the attempt count of the older entry
	}
	rejectedOrLocked := cause.Code != ""
	parkedByWrite := r.IsForTable() // the write found no row to update, or skipped a locked one
	return (parkedByWrite || rejectedOrLocked) && AddsUp(r.Route)
}

// ParkedEntry returns the lockkeeper_parked record for a consumed entry, or false if the entry isn't parked.
func (r *Row) ParkedEntry() (dialect.ParkedEntry, bool) {
	if r.Taken.Sum != nil {
		return *r.Taken.Sum, true
	}
	cause := r.parkingCause()
	if cause == nil {
		return dialect.ParkedEntry{}, false
	}
	return dialect.ParkedEntry{
		ID:      r.Taken.ID,
		Mapping: r.Route.Name,
		Kind:    r.Item.Kind,
		Key:     r.Item.Key,
		Name:    r.Item.Name,
		Value:   r.Item.Text(),
		Column:  cause.Column,
		Reason:  cause.Reason,
		Code:    cause.Code,
		Waits:   r.Outcome() == Waiting,
	}, true
}

// ParkedEntries returns the records that a transaction adds to lockkeeper_parked after writing the other rows.
func ParkedEntries(list []Row) (entries []dialect.ParkedEntry) {
	seenSums := make(map[*dialect.ParkedEntry]bool)
	for i := range list {
		row := &list[i]
		if row.Taken == nil {
			continue
		}
		if sum := row.Taken.Sum; sum != nil {
			if seenSums[sum] {
				continue
			}
			seenSums[sum] = true
		}
		if entry, ok := row.ParkedEntry(); ok {
			entries = append(entries, entry)
		}
	}
	return entries
}
