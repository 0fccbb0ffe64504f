package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// Settle decides the fate of a change that can't be written now, counts its attempt, and puts it on the list if it waits.
// needsTx reports whether a transaction must still drop the change, or store it in lockkeeper_parked.
func (l *WaitList) Settle(
	b *batch.Batch, plan *Plan, change *batch.Change, event Event, facts Facts, now time.Time,
) (needsTx bool) {
	if change.IsConsumed() {
		entry := plan.entryOf(change)
		facts.waitedFor, facts.attempts = entry.Reason, entry.attempts
	} else if rejected := l.rejected[change.ParkedName()]; rejected != nil {
		facts.attempts = rejected.attempts
	}
	Apply(change, event, facts)

	// A consumed entry's attempt is counted when its retry is scheduled.
	if facts.Parent == batch.RowMayArrive {
		l.expectParent(plan, change, now)
	} else if !change.IsConsumed() && (event == ParentMissing || event == WriteRejected) {
		l.countRejection(change, now)
	}

	switch action := change.Fate().Action; {
	case change.IsConsumed() && action == batch.Wait:
		return l.addEntry(plan, change, now)
	case action == batch.Wait:
		l.keepDirty(b, change, now)
		return false
	default:
		return change.IsConsumed() || action == batch.Drop
	}
}

// addEntry makes a consumed entry wait, and reports whether it has yet to be stored as backlog. ScheduleParked then
// schedules its retry.
func (l *WaitList) addEntry(plan *Plan, change *batch.Change, now time.Time) (needsTx bool) {
	entry := plan.entryOf(change)
	isStored := entry.Reason.IsBacklog()
	switch {
	case change.WaitsForInsert():
		l.recordMissingParent(change)
		if isStored {
			plan.scheduleForParent(entry)
		}
	case isStored:
		l.enqueue(change)
		l.schedule(plan, change, entry, now)
	default:
		l.order.add(change.Taken.ID, change)
	}
	return !isStored
}

// keepDirty makes a dirty key's change wait. Its value is still in Redis, so the key only has to stay dirty.
func (l *WaitList) keepDirty(b *batch.Batch, change *batch.Change, now time.Time) {
	if change.WaitsForInsert() {
		l.recordMissingParent(change)
	}
	if change.Is(batch.Wait, batch.BlockedRow) && (l.isRowWaiting(change) || l.IsTableLocked(change.Route, now)) {
		b.WaitForLock(change)
		return
	}
	b.Wait(change)
}
