package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// Every transaction passes its rows through Admit first. Suppose that entry 1 sets user 7's name, and waits for a lock.
// Entry 2 for the same user is then postponed too, unless entry 1 is in the same transaction. Other users are admitted.

// Admit postpones the rows that must wait, and returns those that the next transaction has to write or park.
func (l *WaitList) Admit(b *batch.Batch, plan *Plan, changes []batch.Change, now time.Time) []batch.Change {
	nothingWaits := !l.hasRows() && len(l.tables) == 0 && !b.HasDeferredStreamEntries()
	if nothingWaits {
		return changes
	}
	admitted := make([]batch.Change, 0, len(changes))
	dequeued := make(map[*waitingRow]int) // how many of each row's waiting entries this transaction resolves
	inserts := make(insertCache)
	for i := range changes {
		change := &changes[i]
		change.IfMissing = b.MissingRowOutcome(change.Route)
		if l.mustWait(b, change, dequeued, now) {
			needsTx := l.Postpone(b, plan, change, now)
			if !needsTx {
				continue
			}
		}
		if waiting := l.rowLeftBy(change); waiting != nil {
			dequeued[waiting]++
		}
		if l.followsWaitingInsert(change, inserts, now) {
			change.IfMissing = batch.Waiting
		}
		admitted = append(admitted, *change)
	}
	return admitted
}

// rowLeftBy returns the table row that a consumed entry stops waiting for if the next transaction commits, or nil.
func (l *WaitList) rowLeftBy(change *batch.Change) *waitingRow {
	keepsWaiting := !change.IsForTable() && change.Outcome() == batch.Waiting
	if !change.IsConsumed() || keepsWaiting {
		return nil
	}
	return l.byEntry[change.Taken.ID]
}

// mustWait reports whether a row must stay out of the next transaction, because its retry isn't due or it would
// overtake an older entry. dequeued counts the waiting entries of each table row that are already in that
// transaction.
func (l *WaitList) mustWait(b *batch.Batch, change *batch.Change, dequeued map[*waitingRow]int, now time.Time) bool {
	if !change.IsForTable() { // it goes to lockkeeper_parked or is dropped, so it can't overtake a write
		return false
	}
	if b.IsBehindLockedEntry(change) || l.IsTableLocked(change.Route, now) {
		return true
	}
	waiting := l.find(change)
	if change.IsConsumed() { // the Queue times its retries, so only the order matters here
		return waiting != nil && waiting.hasEntryBefore(change.Taken.ID, dequeued[waiting])
	}
	// A deferred constraint may only accept the waiting rows together, so their individual delays are then ignored.
	if waiting != nil && now.Before(waiting.notBefore) && !l.hasDeferredConstraint {
		return true
	}
	rejected := l.rejected[change.ParkedName()]
	return rejected != nil && now.Before(rejected.notBefore)
}

// Postpone leaves a row for a later batch without counting an attempt. It reports whether a transaction must first store
// the row in lockkeeper_parked.
func (l *WaitList) Postpone(b *batch.Batch, plan *Plan, change *batch.Change, now time.Time) (needsTx bool) {
	if !change.IsConsumed() { // the value is still in Redis, so its key just stays dirty
		if l.find(change) != nil || l.IsTableLocked(change.Route, now) {
			b.DeferLockedChange(change)
		} else {
			b.DeferChange(change)
		}
		return false
	}
	entry := plan.entryOf(change)
	if !entry.Reason.IsBacklog() { // the entry isn't stored as backlog yet
		change.AwaitRow()
		return true
	}
	// A failed transaction may have merged the entry's increment with another record, but that was rolled back.
	change.Taken.MergedRecord = nil
	l.enqueue(change)
	l.schedule(plan, change, entry, now)
	return false
}
