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

// ReasonWaits identifies an entry that is parked only until its mapping resumes. The text is stored and compared.
const ReasonWaits = "its mapping is paused; the worker writes it when the mapping is resumed"

// CodeBusy identifies an entry that waits for a locked row or a missing parent row. Operators see it as backlog.
const CodeBusy = "busy"

// CodeProbablyWritten identifies an in-doubt entry that reappeared when Redis was restored from an older snapshot.
const CodeProbablyWritten = "probably_written"

var busyCause = ledger.Cause{
	Code:   CodeBusy,
	Reason: "another transaction has locked its row or table; the worker writes it when that is free",
}

var parentCause = ledger.Cause{
	Code:   CodeBusy,
	Reason: "it refers to a missing row; the worker writes it if that comes soon, and otherwise parks or drops it",
}

// Refuse marks a consumed entry as invalid, so that the transaction stores it in lockkeeper_parked instead of its
// table.
func (c *Change) Refuse(bad *rows.BadValue) {
	c.Taken.Cause = &ledger.Cause{Table: c.Route.Name, Column: bad.Column, Reason: bad.Reason}
}

// Doubt makes the transaction park a consumed entry as in doubt: it may already have been written.
func (c *Change) Doubt(isProbablyWritten bool) {
	c.Refuse(&rows.BadValue{Reason: ledger.ReasonRestored})
	if isProbablyWritten {
		c.Taken.Cause.Code = CodeProbablyWritten
	}
}

// AwaitMapping parks a consumed entry until its mapping resumes, so that it doesn't block later staged batches.
func (c *Change) AwaitMapping() {
	if c.IsForTable() {
		c.Refuse(&rows.BadValue{Reason: ReasonWaits})
	}
}

// AwaitRow parks a consumed entry until its row is unlocked.
func (c *Change) AwaitRow() { c.Taken.Cause = &busyCause }

// AwaitParent parks a consumed entry until the next attempt to find its parent row.
func (c *Change) AwaitParent() { c.Taken.Cause = &parentCause }

// AwaitsParent reports whether the row was parked by AwaitParent.
func (c *Change) AwaitsParent() bool {
	return c.IsConsumed() && c.Taken.mustPark() && c.Taken.Cause.Reason == parentCause.Reason
}

// parkingCause returns why a consumed entry is stored in lockkeeper_parked, or nil if it isn't.
func (c *Change) parkingCause() *ledger.Cause {
	switch {
	case !c.IsForTable(): // parked before the write, or dropped
		return c.Taken.Cause
	case c.TableResult == Waiting: // the write left the entry for a retry
		return &busyCause
	case c.TableResult == Parked: // the update found no row
		return &ledger.Cause{Reason: c.NoRowReason().Reason}
	}
	return nil
}

// MayMerge reports whether the transaction parks the row and may merge it into an entry parked for the same reason.
func (c *Change) MayMerge() bool {
	if !c.IsConsumed() {
		return false
	}
	cause := c.parkingCause()
	if cause == nil || cause.Code == CodeProbablyWritten {
		return false
	}
	if c.AwaitsParent() {
		return false // it would inherit the attempt count of the older entry
	}
	rejectedOrLocked := cause.Code != "" // the code is the database's error code, or CodeBusy
	parkedByWrite := c.IsForTable()      // the write found no row to update, or skipped a locked one
	return (parkedByWrite || rejectedOrLocked) && AddsUp(c.Route)
}

// ParkedEntry returns the lockkeeper_parked record for a consumed entry, or false if the entry isn't parked.
func (c *Change) ParkedEntry() (dialect.ParkedEntry, bool) {
	if c.Taken.isMerged() {
		return *c.Taken.MergedRecord, true
	}
	cause := c.parkingCause()
	if cause == nil {
		return dialect.ParkedEntry{}, false
	}
	return dialect.ParkedEntry{
		ID:      c.Taken.ID,
		Mapping: c.Route.Name,
		Kind:    c.Item.Kind,
		Key:     c.Item.Key,
		Name:    c.Item.Name,
		Value:   c.Item.Text(),
		Column:  cause.Column,
		Reason:  cause.Reason,
		Code:    cause.Code,
		Waits:   c.Outcome() == Waiting,
	}, true
}

// ParkedEntries returns the records that a transaction adds to lockkeeper_parked after writing the other rows.
func ParkedEntries(changes []Change) (entries []dialect.ParkedEntry) {
	added := make(map[*dialect.ParkedEntry]bool) // merged entries share a record, which must be stored only once
	for i := range changes {
		change := &changes[i]
		if !change.IsConsumed() {
			continue
		}
		if change.Taken.isMerged() {
			if added[change.Taken.MergedRecord] {
				continue
			}
			added[change.Taken.MergedRecord] = true
		}
		if entry, ok := change.ParkedEntry(); ok {
			entries = append(entries, entry)
		}
	}
	return entries
}

// ItemOf returns the item of a parked entry.
func ItemOf(e *dialect.ParkedEntry) *rows.Item {
	it := &rows.Item{Kind: e.Kind, Key: e.Key, Name: e.Name}
	it.SetText(e.Value)
	return it
}
