package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// Admit returns the work of the next transaction: the changes that needn't wait, and any waiting entries that it has to
// store in lockkeeper_parked. If a transaction rolls back, its changes pass through Admit again.
//
// Suppose that entry 1 sets user 7's name, and waits because the row is locked. Entry 2 for the same user then waits
// too, unless entry 1 is in the same transaction. Other users are unaffected.
func (l *WaitList) Admit(b *batch.Batch, plan *Plan, changes []batch.Change, now time.Time) []batch.Change {
	l.order.addUnstored(changes) // newer entries must wait behind those that the transaction is about to store
	inserts := make(insertCache)
	for i := range changes {
		changes[i].Outlook.IsBehindInsert = l.followsWaitingInsert(&changes[i], inserts, now)
	}
	nothingWaits := !l.hasRows() && len(l.tables) == 0 && !b.HasWaitingStreamEntries()
	if nothingWaits {
		return changes
	}

	// A waiting entry that the transaction writes, parks or drops delays no later one. resolved tracks that for the
	// rows of one mapping, and admitted for the shared rows.
	resolved := make(resolvedEntries)
	admitted := make(map[int64]bool)
	forTx := make([]batch.Change, 0, len(changes))
	for i := range changes {
		change := &changes[i]
		if event, mustWait := l.findObstacle(b, change, resolved, admitted, now); mustWait {
			if needsTx := l.Settle(b, plan, change, event, Facts{}, now); needsTx {
				forTx = append(forTx, *change)
			}
			continue
		}

		l.countIfResolved(change, resolved)
		if l.order.has(change) && !staysAhead(change) {
			admitted[change.Taken.ID] = true
		}
		forTx = append(forTx, *change)
	}
	return forTx
}

// findObstacle returns why the next transaction must not write a change, if that is so.
func (l *WaitList) findObstacle(
	b *batch.Batch, change *batch.Change, resolved resolvedEntries, admitted map[int64]bool, now time.Time,
) (event Event, mustWait bool) {
	if !change.IsForTable() {
		return 0, false // it can't overtake a write
	}
	isBlocked := l.isBlocked(b, change, resolved, now)

	// If such an entry waited for a shared row instead, the rest of its list would overtake it.
	keepsPlaceInList := isBlocked && !change.Route.NamesOneRow() && !change.WaitsWithList()
	if !keepsPlaceInList && l.order.oldestAhead(change, admitted) != 0 {
		return WouldOvertake, true
	}
	return RowBlocked, isBlocked
}

// resolvedEntries counts how many of each row's waiting entries the next transaction writes, parks or drops. They are
// admitted oldest first: if entries 4, 6 and 9 wait for a row and its count is 2, others only wait behind entry 9.
type resolvedEntries map[*waitingRow]int

// isBlocked reports whether a change's table is locked, its retry isn't due, or an older entry for its target is waiting.
func (l *WaitList) isBlocked(b *batch.Batch, change *batch.Change, resolved resolvedEntries, now time.Time) bool {
	olderStreamEntryWaitsForRow := b.IsBehindLockedEntry(change)
	if olderStreamEntryWaitsForRow || l.IsTableLocked(change.Route, now) {
		return true
	}

	if change.IsConsumed() {
		// The Queue times the retries of consumed entries, so only their order matters here.
		return l.hasOlderEntry(change, resolved)
	}
	return !l.isDue(change, now)
}

// hasOlderEntry reports whether an older entry for the same row is still waiting, apart from the resolved ones.
func (l *WaitList) hasOlderEntry(change *batch.Change, resolved resolvedEntries) bool {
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
	// An entry that already waits is only being stored, so newer ones must still wait behind it.
	if !change.IsConsumed() || change.Fate().Action == batch.Wait {
		return
	}
	if row, ok := l.byEntry[change.Taken.ID]; ok {
		resolved[row]++
	}
}
