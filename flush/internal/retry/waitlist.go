package retry

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A WaitList tracks the table rows that can't be written yet. It decides which rows a transaction may write, and keeps
// the entries for each row in order.
type WaitList struct {
	rows    map[string]*waitingRow      // by batch.Row.Target
	byEntry map[int64]*waitingRow       // by the ID of each consumed entry that waits for the row
	failed  map[*waitingRow]bool        // rows whose write failed rather than being skipped, so they may not exist yet
	tables  map[*route.Route]*tableLock // mappings whose conflicts may mean that the whole table is locked

	rejected map[string]*rejectedRow // by batch.Row.Name
	throttle throttle

	// hasDeferredConstraint is set once a deferred constraint has rejected a commit. The constraint may only accept the
	// waiting rows together, so their individual delays are then ignored.
	hasDeferredConstraint bool

	escalation lockEscalation
}

// A lockEscalation records when each response to recent lock conflicts expires. locks.go describes the steps.
type lockEscalation struct {
	skipLockedUntil   time.Time // step 1: transactions lock their rows up front and skip locked ones
	firstMayWaitUntil time.Time // step 2: the first entry of a transaction may wait for its lock
	cooldownUntil     time.Time // after a failed wait, no entry waits for a lock
}

// NewWaitList returns an empty list.
func NewWaitList() *WaitList {
	return &WaitList{
		rows:     make(map[string]*waitingRow),
		byEntry:  make(map[int64]*waitingRow),
		failed:   make(map[*waitingRow]bool),
		tables:   make(map[*route.Route]*tableLock),
		rejected: make(map[string]*rejectedRow),
	}
}

func (l *WaitList) hasRows() bool { return len(l.rows) > 0 || len(l.rejected) > 0 }

// find returns the table row that a change targets, or nil if that row isn't waiting.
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

// NoteCommitted updates the list after a transaction has committed.
func (l *WaitList) NoteCommitted(changes []batch.Change, now time.Time) {
	for i := range changes {
		change := &changes[i]
		if change.TableResult == batch.Waiting { // the transaction skipped it
			l.escalation.skipLockedUntil = now.Add(conflictMemory)
			waiting := l.countConflict(change, delayPerSkippedRow, now)
			waiting.dependent = awaitsInsert(change)
		}
		// This includes entries that went to lockkeeper_parked without being tried.
		if change.Outcome() == batch.Waiting {
			if change.IsConsumed() && !change.AwaitsParent() { // PostponeForParent enqueues those if necessary
				l.enqueue(change)
			}
			continue
		}
		if change.IsForTable() {
			delete(l.tables, change.Route) // the statement got through, so the table as a whole isn't locked
		}
		if l.hasRows() {
			l.forgetRow(change)
		}
	}
}

// enqueue makes later entries for the same table row wait behind a consumed entry.
func (l *WaitList) enqueue(change *batch.Change) {
	id := change.Taken.ID
	if merged := change.Taken.MergedRecord; merged != nil && merged.ID != id { // it was merged into an older record
		l.dequeue(id)
		id = merged.ID
	}
	waiting := l.findOrAdd(change)
	if i, found := slices.BinarySearch(waiting.entries, id); !found {
		waiting.entries = slices.Insert(waiting.entries, i, id)
		l.byEntry[id] = waiting
	}
}

// dequeue removes a consumed entry from those that wait for its table row.
func (l *WaitList) dequeue(id int64) {
	waiting := l.byEntry[id]
	if waiting == nil {
		return
	}
	delete(l.byEntry, id)
	i, _ := slices.BinarySearch(waiting.entries, id)
	if i == 0 { // the usual case needs no copying
		waiting.entries = waiting.entries[1:]
		return
	}
	waiting.entries = slices.Delete(waiting.entries, i, i+1)
}

// forgetRow discards the retry state of a row that has stopped waiting.
func (l *WaitList) forgetRow(change *batch.Change) {
	if change.IsConsumed() {
		l.dequeue(change.Taken.ID)
	} else {
		delete(l.rejected, change.ParkedName())
	}
	if change.IsForTable() {
		l.removeIfUnused(l.find(change))
	}
}

// removeIfUnused removes a row, which may be nil, unless consumed entries still wait for it.
func (l *WaitList) removeIfUnused(waiting *waitingRow) {
	if waiting != nil && len(waiting.entries) == 0 {
		delete(l.rows, waiting.target)
		delete(l.failed, waiting)
	}
}

// ForgetEntries forgets which consumed entries are waiting. The caller must retry all of them before any newer entry.
func (l *WaitList) ForgetEntries() {
	for _, waiting := range l.byEntry {
		waiting.entries = nil
	}
	clear(l.byEntry)
}

// ForgetAbandoned removes rows that have missed their retry many times over, because their Redis keys were deleted or parked.
func (l *WaitList) ForgetAbandoned(now time.Time) {
	const maxOverdue = 10 * maxDelay
	cutoff := now.Add(-maxOverdue)
	for _, waiting := range l.rows {
		if waiting.notBefore.Before(cutoff) && waiting.nextLockWait.Before(cutoff) {
			l.removeIfUnused(waiting)
		}
	}
	for name, rejected := range l.rejected {
		if rejected.triedAt.Before(cutoff) && rejected.notBefore.Before(cutoff) {
			delete(l.rejected, name)
		}
	}
}
