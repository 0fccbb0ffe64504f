package batch

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// An Outcome is what happened to an entry. Every entry has exactly one.
type Outcome uint8

// The outcomes.
const (
	Written   Outcome = iota
	Unchanged         // the table row already has these values
	Waiting           // the worker retries it automatically
	Parked            // it can't be written
	Dropped           // by an operator, or because its row or parent row is missing

	// AwaitsInsert is the TableResult of an update whose missing row may still be inserted. Its outcome is Waiting.
	AwaitsInsert
)

// An outcome is decided in one of two places. Most changes are sent to their table, and the write sets TableResult.
// The others are dropped or parked beforehand, for example because a value is invalid. They still go through a
// transaction, which advances the checkpoint of a consumed entry and stores it in lockkeeper_parked if necessary.

// Outcome returns the change's outcome after the last transaction.
func (c *Change) Outcome() Outcome {
	if c.IsForTable() {
		if c.TableResult == AwaitsInsert {
			return Waiting
		}
		return c.TableResult
	}
	if c.LacksParent {
		return Dropped
	}

	// What remains is a consumed entry that must be parked, or that an operator has asked to drop.
	if !c.Taken.mustPark() {
		return Dropped
	}
	if isRetriedAutomatically(c.Taken.Cause) {
		return Waiting
	}
	return Parked
}

// IsForTable reports whether the change is sent to its mapping's table, rather than parked or dropped beforehand.
func (c *Change) IsForTable() bool {
	if c.LacksParent {
		return false
	}
	if c.IsConsumed() {
		return !c.Taken.mustPark() && !c.Taken.isDropRequested()
	}
	return true
}

// isRetriedAutomatically reports whether an entry is parked only until its row is available or its mapping resumes.
func isRetriedAutomatically(cause *ledger.Cause) bool {
	waitsForRow := cause.Code == CodeBusy
	waitsForMapping := IsReasonWaits(cause.Reason)
	return waitsForRow || waitsForMapping
}

// LacksRow reports whether the last transaction parked or dropped the entry because it found no row to update.
func (c *Change) LacksRow() bool {
	if !c.IsForTable() {
		return false
	}
	// A missing row is the only reason for which a write sets either result.
	return c.TableResult == Parked || c.TableResult == Dropped
}

// ClearResult discards the result of the last transaction.
func (c *Change) ClearResult() {
	c.TableResult = Written
	if c.IsConsumed() {
		c.Taken.MergedRecord = nil
	}
}
