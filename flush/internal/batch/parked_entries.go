package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A consumed entry has left its Redis key, so if it can't be written, its transaction must store it in
// lockkeeper_parked. The problem is found at one of two times:
//
//	When               Example                            IsForTable   Recorded in
//	before the write   invalid value, paused mapping      false        Taken.Cause
//	during the write   locked row, no row to update       true         TableResult

// ReasonWaits identifies an entry that is parked only until its mapping resumes. The text is stored, so compare it
// with IsReasonWaits.
const ReasonWaits = "its mapping is paused; the worker writes it when the mapping is resumed"

// IsReasonWaits reports whether a stored reason is ReasonWaits, or the text that releases before 0.7 store instead.
func IsReasonWaits(reason string) bool {
	return reason == ReasonWaits || reason == "its mapping is paused; the worker writes it when the mapping goes on"
}

// CodeBusy identifies an entry that waits for a locked row or a missing parent row. Operators see it as backlog.
const CodeBusy = "busy"

// CodeProbablyWritten identifies an in-doubt entry that reappeared when Redis was restored from an older snapshot.
const CodeProbablyWritten = "probably_written"

var lockedRowCause = ledger.Cause{
	Code:   CodeBusy,
	Reason: "another transaction has locked its row or table; the worker writes it when that is free",
}

var missingParentCause = ledger.Cause{
	Code:   CodeBusy,
	Reason: "it refers to a missing row; the worker writes it if that comes soon, and otherwise parks or drops it",
}

// Refuse marks a consumed entry as invalid, so that the transaction stores it in lockkeeper_parked instead of its
// table.
func (c *Change) Refuse(bad *rows.BadValue) {
	c.Taken.Cause = &ledger.Cause{Table: c.Route.Name, Column: bad.Column, Reason: bad.Reason}
}

// ParkInDoubt makes the transaction park a consumed entry as in doubt: it may already have been written.
func (c *Change) ParkInDoubt(isProbablyWritten bool) {
	c.Refuse(&rows.BadValue{Reason: ledger.ReasonRestored})
	if isProbablyWritten {
		c.Taken.Cause.Code = CodeProbablyWritten
	}
}

// AwaitMapping parks a consumed entry until its mapping resumes, so that it doesn't block later staged batches.
func (c *Change) AwaitMapping() {
	// An entry that is already parked or dropped keeps that outcome.
	if c.IsForTable() {
		c.Refuse(&rows.BadValue{Reason: ReasonWaits})
	}
}

// AwaitRow parks a consumed entry until its row is unlocked.
func (c *Change) AwaitRow() { c.Taken.Cause = &lockedRowCause }

// AwaitParent parks a consumed entry until the next attempt to find its parent row.
func (c *Change) AwaitParent() { c.Taken.Cause = &missingParentCause }

// AwaitsParent reports whether a consumed entry is stored to wait for its parent row, or for the row that it updates.
func (c *Change) AwaitsParent() bool {
	return c.IsConsumed() && c.parkingCause() == &missingParentCause
}

// parkingCause returns why a consumed entry is stored in lockkeeper_parked, or nil if it isn't.
func (c *Change) parkingCause() *ledger.Cause {
	if !c.IsForTable() {
		return c.Taken.Cause // nil if the entry is dropped
	}

	switch c.TableResult {
	case Waiting: // the row is locked
		return &lockedRowCause
	case AwaitsInsert:
		return &missingParentCause
	case Parked: // there is no row to update
		return &ledger.Cause{Reason: c.NoRowReason().Reason}
	default:
		return nil
	}
}

// MayMerge reports whether the transaction parks the entry, and may merge it into one that is parked for the same
// reason. For example, all increments of a counter whose row is missing can share one record with their sum.
func (c *Change) MayMerge() bool {
	return c.IsConsumed() && c.hasMergeableCause() && CanSumEntries(c.Route)
}

// hasMergeableCause reports whether a consumed entry is parked because its row is missing or locked, or because the
// database rejected it.
func (c *Change) hasMergeableCause() bool {
	cause := c.parkingCause()
	switch {
	case cause == nil: // not parked
		return false
	case cause.Code == CodeProbablyWritten:
		return false
	case c.Taken.WaitsAlone:
		// The older record would carry it past the entry that it waits for.
		return false
	case c.AwaitsParent():
		// The attempts to find a parent are limited, and the entry would inherit the count of the older one.
		return false
	case c.IsForTable(): // the write found the row missing or locked
		return true
	case cause.Code != "": // the database's error code, or CodeBusy for a locked row
		return true
	default: // such as an invalid value or a paused mapping
		return false
	}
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

// ParkedEntries returns the records that a transaction adds to lockkeeper_parked after writing the other changes.
func ParkedEntries(changes []Change) (entries []dialect.ParkedEntry) {
	added := make(map[*dialect.ParkedEntry]bool)
	for i := range changes {
		change := &changes[i]
		if !change.IsConsumed() {
			continue
		}

		// Merged entries share a record, which must be stored only once.
		if change.Taken.isMerged() {
			shared := change.Taken.MergedRecord
			if added[shared] {
				continue
			}
			added[shared] = true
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
