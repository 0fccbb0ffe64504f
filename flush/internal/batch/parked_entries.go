package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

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

var pausedMappingCause = ledger.Cause{Reason: ReasonWaits}

// storedCause returns why a consumed entry is stored in lockkeeper_parked, or nil if it isn't.
func (c *Change) storedCause() *ledger.Cause {
	switch {
	case c.fate.Action != Wait:
		return c.fate.Cause
	case c.WaitsForInsert():
		return &missingParentCause
	case c.fate.Why == PausedMapping:
		return &pausedMappingCause
	default:
		return &lockedRowCause
	}
}

// MayMerge reports whether the transaction stores the entry in lockkeeper_parked, and may merge it into one that is there
// for the same reason. For example, all increments of a counter whose row is missing can share one record with their sum.
func (c *Change) MayMerge() bool {
	return c.IsConsumed() && c.hasMergeableFate() && CanSumEntries(c.Route)
}

func (c *Change) hasMergeableFate() bool {
	switch c.fate.Action {
	case Wait:
		// With BehindEntry, the older record would carry it past the entry that it waits for. The attempts to find a
		// missing row are limited, and the entry would inherit the count of the older one.
		return c.fate.Why == LockedRow || c.fate.Why == BlockedRow
	case Park:
		hasErrorCode := c.fate.Cause.Code != "" && c.fate.Why != InDoubt
		return hasErrorCode || c.fate.Why == MissingRow
	default:
		return false
	}
}

// MergeInto records that sum is stored in place of the entry.
func (c *Change) MergeInto(sum *dialect.ParkedEntry) { c.fate.Sum = sum }

// ParkedEntry returns the lockkeeper_parked record for a consumed entry, or false if the entry isn't stored there.
func (c *Change) ParkedEntry() (dialect.ParkedEntry, bool) {
	if c.fate.Sum != nil {
		return *c.fate.Sum, true
	}
	cause := c.storedCause()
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
		Waits:   c.fate.Action == Wait,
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
		if sum := change.fate.Sum; sum != nil {
			if added[sum] {
				continue
			}
			added[sum] = true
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
