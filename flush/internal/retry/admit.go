package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// Admit postpones the changes that must wait, and returns the work of the next transaction: the other changes, and any
// postponed entries that it has to store in lockkeeper_parked. If a transaction rolls back, its changes pass through
// Admit again.
//
// Suppose that entry 1 sets user 7's name, and waits because the row is locked. Entry 2 for the same user is then
// postponed too, unless entry 1 is in the same transaction. Other users are unaffected.
func (l *WaitList) Admit(b *batch.Batch, plan *Plan, changes []batch.Change, now time.Time) []batch.Change {
	l.order.addPostponed(changes)
	nothingWaits := !l.hasRows() && len(l.tables) == 0 && !b.HasDeferredStreamEntries()
	if nothingWaits {
		return changes
	}

	forTx := make([]batch.Change, 0, len(changes))
	resolved := make(resolvedEntries)
	admitted := make(map[int64]bool) // the entries of l.order that the transaction writes, parks or drops
	inserts := make(insertCache)
	for i := range changes {
		change := &changes[i]

		// After a rollback, IfMissing may still be Waiting from the previous call. Restore the default.
		change.IfMissing = b.MissingRowOutcome(change.Route)

		mustWait := l.mustWait(b, change, resolved, now)
		keepsPlaceInList := mustWait && !change.Route.NamesOneRow() && !change.WaitsWithList()
		if !keepsPlaceInList && change.IsForTable() && l.order.oldestAhead(change, admitted) != 0 {
			change.Taken.WaitsAlone = true
			mustWait = true
		}
		if mustWait {
			if mustStore := l.Postpone(b, plan, change, now); mustStore {
				// Postpone has redirected the change from its table to lockkeeper_parked.
				forTx = append(forTx, *change)
			}
			continue
		}

		l.countIfResolved(change, resolved)
		if l.order.has(change) && !staysAhead(change) {
			admitted[change.Taken.ID] = true
		}
		if l.followsWaitingInsert(change, inserts, now) {
			// An earlier change may yet insert the row, so the update waits if it finds none.
			change.IfMissing = batch.Waiting
		}
		forTx = append(forTx, *change)
	}
	return forTx
}

// resolvedEntries counts how many of each row's waiting entries the next transaction writes, parks or drops. They are
// admitted oldest first: if entries 4, 6 and 9 wait for a row and its count is 2, only entry 9 still holds up others.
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
	return !l.isDue(change, now)
}

// wouldOvertake reports whether an older entry for the same row is still waiting, apart from the resolved ones.
func (l *WaitList) wouldOvertake(change *batch.Change, resolved resolvedEntries) bool {
	row := l.find(change)
	if row == nil {
		return false
	}
	resolvedCount := resolved[row]
	if resolvedCount >= len(row.entries) {
		return false
	}
	oldestWaitingID := row.entries[resolvedCount]
	return oldestWaitingID < change.Taken.ID
}

// isDue reports whether a dirty key's change has no delay left from a conflict or a rejection.
func (l *WaitList) isDue(change *batch.Change, now time.Time) bool {
	// A deferred SQL constraint may only accept the waiting rows together, so they can't each have their own delay.
	rowDelaysApply := !l.hasDeferredConstraint
	if row := l.find(change); row != nil && rowDelaysApply && now.Before(row.dueAt) {
		return false
	}

	rejected := l.rejected[change.ParkedName()]
	return rejected == nil || !now.Before(rejected.dueAt)
}

// countIfResolved counts an admitted change if it is a waiting entry that the transaction writes, parks or drops.
func (l *WaitList) countIfResolved(change *batch.Change, resolved resolvedEntries) {
	// An entry that was postponed before this call is only being stored, so it still holds up newer ones.
	if !change.IsConsumed() || isPostponed(change) {
		return
	}
	if row, ok := l.byEntry[change.Taken.ID]; ok {
		resolved[row]++
	}
}

// Postpone leaves a change for a later batch without counting an attempt. If it is a consumed entry that isn't stored
// as backlog yet, Postpone redirects it to lockkeeper_parked, and the caller must pass it to a transaction.
func (l *WaitList) Postpone(b *batch.Batch, plan *Plan, change *batch.Change, now time.Time) (mustStore bool) {
	if !change.IsConsumed() {
		l.keepDirty(b, change, now)
		return false
	}

	entry := plan.entryOf(change)
	isStoredAsBacklog := entry.Reason.IsBacklog()
	if !isStoredAsBacklog {
		// Have the transaction store the entry as waiting for a locked row, instead of writing it.
		change.AwaitRow()
		l.order.add(change.Taken.ID, change)
		return true
	}

	// A rollback undid any merge of this increment into an older record, so the entry waits under its own ID.
	change.Taken.MergedRecord = nil

	// The entry's record already says that it waits, so only the state in memory changes: newer entries for the row
	// line up behind it, and its retry is added to the plan.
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
