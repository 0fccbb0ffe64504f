package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// Every transaction passes its changes through Admit first. Suppose that entry 1 sets user 7's name, and waits for a lock.
// Entry 2 for the same user is then postponed too, unless entry 1 is in the same transaction. Other users are admitted.

// Admit postpones the changes that must wait, and returns those that the next transaction has to write or park.
func (l *WaitList) Admit(b *batch.Batch, plan *Plan, changes []batch.Change, now time.Time) []batch.Change {
	mayHaveLockedTable := len(l.tables) > 0
	nothingWaits := !l.hasRows() && !mayHaveLockedTable && !b.HasDeferredStreamEntries()
	if nothingWaits {
		return changes
	}

	admitted := make([]batch.Change, 0, len(changes))
	resolved := make(resolvedEntries)
	inserts := make(insertCache)
	for i := range changes {
		change := &changes[i]
		// IfMissing is the outcome of an update that finds no row. Normally, it is parked or dropped.
		change.IfMissing = b.MissingRowOutcome(change.Route)

		if l.mustWait(b, change, resolved, now) {
			// A postponed change is only admitted if the transaction has to store it in lockkeeper_parked.
			if needsTx := l.Postpone(b, plan, change, now); !needsTx {
				continue
			}
		}

		l.countIfResolved(change, resolved)
		if l.followsWaitingInsert(change, inserts, now) {
			// An earlier change may yet insert the row, so the update waits if it finds none.
			change.IfMissing = batch.Waiting
		}
		admitted = append(admitted, *change)
	}
	return admitted
}

// resolvedEntries counts, for each row, the entries that stop waiting for it if the next transaction commits. They don't
// hold up newer entries in the same transaction.
type resolvedEntries map[*waitingRow]int

// mustWait reports whether the next transaction must not write a change, because its retry isn't due or it would
// overtake an older entry.
func (l *WaitList) mustWait(b *batch.Batch, change *batch.Change, resolved resolvedEntries, now time.Time) bool {
	if !change.IsForTable() {
		// The change is being parked or dropped, so it can't overtake a write.
		return false
	}
	olderStreamEntryWaitsForRow := b.IsBehindLockedEntry(change)
	if olderStreamEntryWaitsForRow || l.IsTableLocked(change.Route, now) {
		return true
	}

	if change.IsConsumed() {
		// The Queue times the retries of consumed entries, so only their order matters here.
		return l.wouldOvertake(change, resolved)
	}
	return l.isDelayed(change, now)
}

// wouldOvertake reports whether an older entry for the same row is still waiting, apart from the resolved ones.
func (l *WaitList) wouldOvertake(change *batch.Change, resolved resolvedEntries) bool {
	row := l.find(change)
	if row == nil {
		return false
	}
	// A row's entries are admitted in order, so the resolved ones are its oldest. Skip that many.
	oldestID, ok := row.oldestEntryAfter(resolved[row])
	return ok && oldestID < change.Taken.ID
}

// isDelayed reports whether it is too early to retry a dirty key's change, after a conflict or a rejection.
func (l *WaitList) isDelayed(change *batch.Change, now time.Time) bool {
	row := l.find(change)
	rowIsDelayed := row != nil && now.Before(row.notBefore)

	// A deferred SQL constraint is checked at commit, and may only accept the waiting rows together. Once one has
	// rejected a commit, their individual delays are therefore ignored.
	if rowIsDelayed && !l.hasDeferredConstraint {
		return true
	}

	rejected := l.rejected[change.ParkedName()]
	return rejected != nil && now.Before(rejected.notBefore)
}

// countIfResolved counts an admitted change if it is a waiting entry that the transaction writes, parks or drops.
func (l *WaitList) countIfResolved(change *batch.Change, resolved resolvedEntries) {
	// A postponed entry is admitted only to be stored in lockkeeper_parked, so it still holds up newer ones.
	keepsWaiting := !change.IsForTable() && change.Outcome() == batch.Waiting
	if !change.IsConsumed() || keepsWaiting {
		return
	}
	if row, ok := l.byEntry[change.Taken.ID]; ok {
		resolved[row]++
	}
}

// Postpone leaves a change for a later batch without counting an attempt. It reports whether a transaction must first
// store the change in lockkeeper_parked.
func (l *WaitList) Postpone(b *batch.Batch, plan *Plan, change *batch.Change, now time.Time) (needsTx bool) {
	if !change.IsConsumed() {
		l.keepDirty(b, change, now)
		return false
	}

	entry := plan.entryOf(change)
	isStoredAsBacklog := entry.Reason.IsBacklog()
	if !isStoredAsBacklog {
		// Have the transaction store the entry as waiting for a locked row, instead of writing it.
		change.AwaitRow()
		return true
	}

	// The entry's record already says that it waits, so only the state in memory changes: newer entries for the row
	// line up behind it, and its retry is added to the plan.
	forgetRolledBackMerge(change)
	l.enqueue(change)
	l.schedule(plan, change, entry, now)
	return false
}

// keepDirty postpones a dirty key's change. Its value is still in Redis, so the key only has to stay dirty.
func (l *WaitList) keepDirty(b *batch.Batch, change *batch.Change, now time.Time) {
	if l.isRowWaiting(change) || l.IsTableLocked(change.Route, now) {
		b.DeferLockedChange(change)
	} else {
		b.DeferChange(change)
	}
}

// forgetRolledBackMerge unlinks a consumed entry from the record that a failed transaction added its increment to.
// Unwritten increments of one counter can share a record, such as 5 for 2 and 3, but a rollback undoes that addition.
func forgetRolledBackMerge(change *batch.Change) { change.Taken.MergedRecord = nil }
