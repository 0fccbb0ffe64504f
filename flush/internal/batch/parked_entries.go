package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A consumed entry has left its Redis key, so if it can't be written, it must be stored in lockkeeper_parked:
//
//  1. Before a transaction, Refuse, Doubt or an Await method gives the entry a cause, which keeps it from its table.
//  2. The transaction writes the other rows, and may find that some are locked or missing.
//  3. The same transaction stores the entries of both steps, as the records that ParkedEntries returns.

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
func (r *Row) AwaitsParent() bool {
	return r.IsTaken() && r.Taken.mustPark() && r.Taken.Cause.Reason == parentCause.Reason
}

// parkingCause returns why a consumed entry is stored in lockkeeper_parked, or nil if it isn't.
func (r *Row) parkingCause() *ledger.Cause {
	switch {
	case !r.IsForTable(): // parked before the write, or dropped
		return r.Taken.Cause
	case r.TableResult == Waiting: // the write left the entry for a retry
		return &busyCause
	case r.TableResult == Parked: // the update found no row
		return &ledger.Cause{Reason: r.NoRowReason().Reason}
	}
	return nil
}

// MayMerge reports whether the transaction parks the row and may merge it into an entry parked for the same reason.
func (r *Row) MayMerge() bool {
	if !r.IsTaken() {
		return false
	}
	cause := r.parkingCause()
	if cause == nil || cause.Code == CodeProbablyWritten {
		return false
	}
	if r.AwaitsParent() {
		return false // it would inherit the attempt count of the older entry
	}
	rejectedOrLocked := cause.Code != "" // the code is the database's error code, or CodeBusy
	parkedByWrite := r.IsForTable()      // the write found no row to update, or skipped a locked one
	return (parkedByWrite || rejectedOrLocked) && AddsUp(r.Route)
}

// ParkedEntry returns the lockkeeper_parked record for a consumed entry, or false if the entry isn't parked.
func (r *Row) ParkedEntry() (dialect.ParkedEntry, bool) {
	if r.Taken.isMerged() {
		return *r.Taken.MergedRecord, true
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
	added := make(map[*dialect.ParkedEntry]bool) // merged entries share a record, which must be stored only once
	for i := range list {
		row := &list[i]
		if !row.IsTaken() {
			continue
		}
		if row.Taken.isMerged() {
			if added[row.Taken.MergedRecord] {
				continue
			}
			added[row.Taken.MergedRecord] = true
		}
		if entry, ok := row.ParkedEntry(); ok {
			entries = append(entries, entry)
		}
	}
	return entries
}
