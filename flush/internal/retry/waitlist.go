package retry

import (
	"maps"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A WaitList tracks the rows that can't be written yet. It decides which changes a transaction may write, and keeps the
// entries for each row in order.
type WaitList struct {
	// rows has every waiting row, keyed by batch.Change.Target.
	rows map[string]*waitingRow

	// byEntry finds the row that a consumed entry waits for, by the entry's ID.
	byEntry map[int64]*waitingRow

	// order has the waiting entries that delay the newer ones for a shared row.
	order rowOrder

	// failed is the subset of rows that may not exist yet: their write, possibly an insert, failed on a lock or
	// depends on another waiting row. An update that finds no row may have to wait for them.
	failed map[*waitingRow]bool

	// tables has the mappings whose conflicts may mean that the whole table is locked.
	tables map[*route.Route]*tableLock

	// rejected has the changes of dirty keys that the database refused, for example over a foreign key. It is keyed
	// by batch.Change.ParkedName. throttle limits their retries.
	rejected map[string]*rejectedChange
	throttle throttle

	// children has the changes of dirty keys that wait for a mapping to insert a row, also by ParkedName.
	children map[string]*waitingChild

	// hasDeferredConstraint is set once a deferred constraint has rejected a commit. The constraint may only accept the
	// waiting rows together, so their individual delays are then ignored.
	hasDeferredConstraint bool

	// escalation holds the timers that a lock conflict starts, such as how long to keep skipping locked rows.
	escalation lockEscalation
}

// NewWaitList returns an empty list. No entry waits for another mapping while isPaused returns true for that.
func NewWaitList(isPaused func(mapping string) bool) *WaitList {
	return &WaitList{
		order:    newRowOrder(isPaused),
		rows:     make(map[string]*waitingRow),
		byEntry:  make(map[int64]*waitingRow),
		failed:   make(map[*waitingRow]bool),
		tables:   make(map[*route.Route]*tableLock),
		rejected: make(map[string]*rejectedChange),
		children: make(map[string]*waitingChild),
	}
}

// hasRows reports whether any row is waiting or has a rejected change.
func (l *WaitList) hasRows() bool {
	return len(l.rows) > 0 || len(l.order.entries) > 0 || len(l.rejected) > 0 || l.HasChildren()
}

func (l *WaitList) isRowWaiting(change *batch.Change) bool { return l.find(change) != nil }

// find returns the row that a change targets, or nil if that row isn't waiting.
func (l *WaitList) find(change *batch.Change) *waitingRow {
	if len(l.rows) == 0 {
		return nil // avoid computing the target
	}
	return l.rows[change.Target()]
}

func (l *WaitList) findOrAdd(change *batch.Change) *waitingRow {
	target := change.Target()
	if l.rows[target] == nil {
		l.rows[target] = &waitingRow{target: target, route: change.Route}
	}
	return l.rows[target]
}

// RecordCommitted updates the list with the results of a transaction that has committed.
func (l *WaitList) RecordCommitted(changes []batch.Change, now time.Time) {
	for i := range changes {
		change := &changes[i]
		if change.Is(batch.Wait, batch.LockedRow) {
			l.recordSkipped(change, now)
		}

		switch {
		case change.Fate().Action != batch.Wait:
			l.recordFinished(change, now)
		case change.Is(batch.Wait, batch.MissingRow):
			l.recordMissingParent(change)
		case change.IsConsumed() && !change.Is(batch.Wait, batch.MissingParent): // Settle has recorded that one
			l.enqueue(change)
		}
	}
}

// recordSkipped counts a conflict for the row of a skipped change.
func (l *WaitList) recordSkipped(change *batch.Change, now time.Time) {
	// More conflicts are likely, so the next transactions also skip locked rows instead of failing on them.
	l.escalation.skipLockedUntil = now.Add(conflictMemory)
	row := l.countConflict(change, delayPerSkippedRow, now)
	row.dependent = change.Outlook.IsBehindInsert
}

// recordFinished discards the retry state that a finished change makes obsolete.
func (l *WaitList) recordFinished(change *batch.Change, now time.Time) {
	if change.IsForTable() {
		// A statement got through, so the table as a whole isn't locked.
		delete(l.tables, change.Route)
	}
	if !l.hasRows() {
		return
	}

	switch {
	case !change.IsConsumed():
		delete(l.rejected, change.ParkedName())
		delete(l.children, change.ParkedName())
	case staysAheadWhileParked(change):
		l.dequeue(change.Taken.ID)
		l.order.keepParked(change, now)
	default:
		l.dequeue(change.Taken.ID)
		l.order.remove(change.Taken.ID)
	}
	if change.IsForTable() {
		l.removeIfUnused(l.find(change))
	}
}

// enqueue makes later entries for the same table row wait behind a consumed entry.
func (l *WaitList) enqueue(change *batch.Change) {
	id := change.Taken.ID

	// If the entry's increment was added to an older record, that record waits in its place.
	if merged := change.Fate().Sum; merged != nil && merged.ID != id {
		l.dequeue(id)
		l.order.remove(id)
		id = merged.ID
	}

	l.order.add(id, change)
	if !delaysTarget(change) {
		l.dequeue(id)
		return
	}
	row := l.findOrAdd(change)
	if isNew := row.addEntry(id); isNew {
		l.byEntry[id] = row
	}
	if change.WaitsForSharedRow() && change.WaitsWithList() {
		// The mapping keeps consuming. An unfollow that stayed in Redis would be overtaken by a newer follow.
		row.lacksParent = true
	}
}

// dequeue removes a consumed entry from those that wait for its table row.
func (l *WaitList) dequeue(id int64) {
	if row, ok := l.byEntry[id]; ok {
		delete(l.byEntry, id)
		row.removeEntry(id)
	}
}

// removeIfUnused removes a row, which may be nil, unless consumed entries still wait for it.
func (l *WaitList) removeIfUnused(row *waitingRow) {
	if row != nil && len(row.entries) == 0 {
		delete(l.rows, row.target)
		delete(l.failed, row)
	}
}

// ForgetEntries forgets which consumed entries are waiting. The caller must retry all of them before any newer entry.
func (l *WaitList) ForgetEntries(now time.Time) {
	for _, row := range l.byEntry {
		row.entries = nil
	}
	clear(l.byEntry)
	l.order.forgetWaiting(now)
}

// ForgetAbandoned removes rows that have missed their retry many times over, because their Redis keys were deleted
// or parked.
func (l *WaitList) ForgetAbandoned(now time.Time) {
	const maxOverdue = 10 * maxDelay
	cutoff := now.Add(-maxOverdue)
	for _, row := range l.rows {
		if row.dueAt.Before(cutoff) && row.cooldownUntil.Before(cutoff) {
			l.removeIfUnused(row)
		}
	}
	maps.DeleteFunc(l.children, func(_ string, child *waitingChild) bool { return child.seenAt.Before(cutoff) })
	maps.DeleteFunc(l.rejected, func(_ string, rejected *rejectedChange) bool {
		return rejected.triedAt.Before(cutoff) && rejected.dueAt.Before(cutoff)
	})
}
