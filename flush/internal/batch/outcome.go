package batch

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

// A row's outcome is decided in one of two places. Most rows are sent to their table, and the write sets Row.TableResult.
// The others are dropped or parked beforehand, for example because a value is invalid. They still go through a
// transaction, which advances the checkpoint of a consumed entry and stores it in lockkeeper_parked if necessary.

// Outcome returns the row's outcome after the last transaction.
func (c *Change) Outcome() Outcome {
	if c.IsForTable() {
		return c.TableResult
	}
	if c.LacksParent {
		return Dropped
	}
	return c.Taken.divertedOutcome()
}

// IsForTable reports whether the row is sent to its mapping's table, rather than parked or dropped beforehand.
func (c *Change) IsForTable() bool {
	if c.LacksParent {
		return false
	}
	if c.IsConsumed() {
		return !c.Taken.mustPark() && !c.Taken.isDropRequested()
	}
	return true
}

// divertedOutcome returns the outcome of a consumed entry that isn't sent to its table.
func (t *Taken) divertedOutcome() Outcome {
	if !t.mustPark() {
		return Dropped // at an operator's request
	}
	waitsForRow := t.Cause.Code == CodeBusy
	waitsForMapping := t.Cause.Reason == ReasonWaits
	if waitsForRow || waitsForMapping {
		return Waiting
	}
	return Parked
}

// LacksRow reports whether the last transaction parked or dropped the entry because it found no row to update.
func (c *Change) LacksRow() bool {
	if !c.IsForTable() {
		return false
	}
	return c.TableResult == Parked || c.TableResult == Dropped // a write has no other reason for these results
}

// ClearResult discards the result of the last transaction.
func (c *Change) ClearResult() {
	c.TableResult = Written
	if c.IsConsumed() {
		c.Taken.MergedRecord = nil
	}
}
