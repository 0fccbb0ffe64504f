package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// Every transaction passes its rows through Admit first. Suppose that entry 1 sets user 7's name, and waits for a lock.
// Entry 2 for the same user is then postponed too, unless entry 1 is in the same transaction. Other users are admitted.

// Admit postpones the rows that must wait, and returns those that the next transaction has to write or park.
func (l *WaitList) Admit(b *batch.Batch, plan *Plan, rows []batch.Row, now time.Time) []batch.Row {
	nothingWaits := !l.hasRows() && len(l.tables) == 0 && !b.HasDeferredStreamEntries()
	if nothingWaits {
		return rows
	}
	admitted := make([]batch.Row, 0, len(rows))
	dequeued := make(map[*waitingRow]int) // how many of each row's waiting entries this transaction resolves
	inserts := make(insertCache)
	for i := range rows {
		row := &rows[i]
		row.IfMissing = b.MissingRowOutcome(row.Route)
		if l.mustWait(b, row, dequeued, now) {
			needsTx := l.Postpone(b, plan, row, now)
			if !needsTx {
				continue
			}
		}
		if waiting := l.rowLeftBy(row); waiting != nil {
			dequeued[waiting]++
		}
		if l.followsWaitingInsert(row, inserts, now) {
			row.IfMissing = batch.Waiting
		}
		admitted = append(admitted, *row)
	}
	return admitted
}

// rowLeftBy returns the table row that a consumed entry stops waiting for if the next transaction commits, or nil.
func (l *WaitList) rowLeftBy(row *batch.Row) *waitingRow {
	keepsWaiting := !row.IsForTable() && row.Outcome() == batch.Waiting
	if !row.IsTaken() || keepsWaiting {
		return nil
	}
	return l.byEntry[row.Taken.ID]
}

// mustWait reports whether a row must stay out of the next transaction, because its retry isn't due or it would
// overtake an older entry. dequeued counts the waiting entries of each table row that are already in that
// transaction.
func (l *WaitList) mustWait(b *batch.Batch, row *batch.Row, dequeued map[*waitingRow]int, now time.Time) bool {
	if !row.IsForTable() { // it goes to lockkeeper_parked or is dropped, so it can't overtake a write
		return false
	}
	if b.IsBehindLockedEntry(row) || l.IsTableLocked(row.Route, now) {
		return true
	}
	waiting := l.find(row)
	if row.IsTaken() { // the Queue times its retries, so only the order matters here
		return waiting != nil && waiting.hasEntryBefore(row.Taken.ID, dequeued[waiting])
	}
	// A deferred constraint may only accept the waiting rows together, so their individual delays are then ignored.
	if waiting != nil && now.Before(waiting.notBefore) && !l.hasDeferredConstraint {
		return true
	}
	rejected := l.rejected[row.Name()]
	return rejected != nil && now.Before(rejected.notBefore)
}

// hasEntryBefore reports whether an entry older than id waits for the row, not counting the first skip entries.
func (w *waitingRow) hasEntryBefore(id int64, skip int) bool {
	return skip < len(w.entries) && w.entries[skip] < id
}

// Postpone leaves a row for a later batch without counting an attempt. It reports whether a transaction must first store
// the row in lockkeeper_parked.
func (l *WaitList) Postpone(b *batch.Batch, plan *Plan, row *batch.Row, now time.Time) (needsTx bool) {
	if !row.IsTaken() { // the value is still in Redis, so its key just stays dirty
		if l.find(row) != nil || l.IsTableLocked(row.Route, now) {
			b.DeferLockedRow(row)
		} else {
			b.DeferRow(row)
		}
		return false
	}
	entry := plan.entryOf(row)
	if !entry.Reason.IsBacklog() { // the entry isn't stored as backlog yet
		row.AwaitRow()
		return true
	}
	// A failed transaction may have merged the entry's increment with another record, but that was rolled back.
	row.Taken.MergedRecord = nil
	l.enqueue(row)
	l.schedule(plan, row, entry, now)
	return false
}
