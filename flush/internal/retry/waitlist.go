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
	rows    map[string]*waitingRow // by batch.Row.Target
	byEntry map[int64]*waitingRow  // by the ID of each consumed entry that waits for the row
	failed  map[*waitingRow]bool   // rows whose write failed rather than being skipped, so they may not exist yet
	tables  map[*route.Route]*tableLock

	rejected map[string]*rejectedRow // by batch.Row.Name
	throttle throttle

	// hasDeferredConstraint is set once a deferred constraint has rejected a commit. The constraint may only accept the
	// waiting rows together, so their individual delays are then ignored.
	hasDeferredConstraint bool

	skipLockedUntil time.Time // until then, transactions lock their rows up front and skip locked ones
	waitFirstUntil  time.Time // until then, their first entries may wait for a lock, because skipping wasn't enough
	nextLockWait    time.Time // until then, no entry waits for a lock, because the last wait failed
}

// A waitingRow is a table row that is locked, depends on a locked row, or has consumed entries waiting for it.
type waitingRow struct {
	target    string
	route     *route.Route
	entries   []int64 // sorted IDs of the consumed entries that wait for the row
	dependent bool    // the row isn't locked itself, and only waits for other rows

	since     time.Time // the first conflict, or zero
	conflicts int       // attempts that found the row locked or dependent
	notBefore time.Time

	failedLockWaits int
	nextLockWait    time.Time
	soloRejections  int // rejections while it was tried without the rows that depend on it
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

// find returns the waiting state of the table row that row changes, or nil if it isn't waiting.
func (l *WaitList) find(row *batch.Row) *waitingRow {
	if len(l.rows) == 0 {
		return nil // avoid computing the target
	}
	return l.rows[row.Target()]
}

func (l *WaitList) findOrAdd(row *batch.Row) *waitingRow {
	target := row.Target()
	if l.rows[target] == nil {
		l.rows[target] = &waitingRow{target: target, route: row.Route}
	}
	return l.rows[target]
}

// Admit postpones the rows that must wait, and returns those that the next transaction has to write or park.
func (l *WaitList) Admit(b *batch.Batch, plan *Plan, rows []batch.Row, now time.Time) []batch.Row {
	if !l.hasRows() && len(l.tables) == 0 && !b.HasDeferredStreamEntries() {
		return rows
	}
	admitted := make([]batch.Row, 0, len(rows))
	dequeued := make(map[*waitingRow]int) // how many of each row's waiting entries this transaction resolves
	inserts := make(insertCache)
	for i := range rows {
		row := &rows[i]
		row.IfMissing = b.MissingRowOutcome(row.Route)
		if l.mustWait(b, row, dequeued, now) {
			if needsTx := l.Postpone(b, plan, row, now); !needsTx {
				continue
			}
		}
		keepsWaiting := !row.IsForTable() && row.Outcome() == batch.Waiting
		if row.Taken != nil && !keepsWaiting {
			if waiting := l.byEntry[row.Taken.ID]; waiting != nil {
				dequeued[waiting]++
			}
		}
		if l.followsWaitingInsert(row, inserts, now) {
			row.IfMissing = batch.Waiting
		}
		admitted = append(admitted, *row)
	}
	return admitted
}

// mustWait reports whether a row must stay out of the next transaction, because its retry isn't due or it would
// overtake an older entry. dequeued counts the waiting entries of each table row that are already in that
// transaction.
func (l *WaitList) mustWait(b *batch.Batch, row *batch.Row, dequeued map[*waitingRow]int, now time.Time) bool {
	if !row.IsForTable() {
		return false
	}
	if b.IsBehindLockedEntry(row) || l.IsTableLocked(row.Route, now) {
		return true
	}
	waiting := l.find(row)
	if row.Taken != nil { // the Queue times its retries, so only the order matters here
		return waiting != nil && waiting.hasEntryBefore(row.Taken.ID, dequeued[waiting])
	}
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
	if row.Taken == nil { // the value is still in Redis, so its key just stays dirty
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
	row.Taken.Sum = nil // may be left over from a failed transaction
	l.enqueue(row)
	l.schedule(plan, row, entry, now)
	return false
}

// NoteCommitted updates the list after a transaction has committed.
func (l *WaitList) NoteCommitted(rows []batch.Row, now time.Time) {
	for i := range rows {
		row := &rows[i]
		if row.Result == batch.Waiting { // the transaction skipped it
			l.skipLockedUntil = now.Add(conflictMemory)
			waiting := l.countConflict(row, delayPerSkippedRow, now)
			waiting.dependent = row.IfMissing == batch.Waiting
		}
		if row.Outcome() == batch.Waiting {
			if row.Taken != nil && !row.AwaitsParent() { // PostponeForParent enqueues those if necessary
				l.enqueue(row)
			}
			continue
		}
		if row.IsForTable() {
			delete(l.tables, row.Route)
		}
		if l.hasRows() {
			l.forgetRow(row)
		}
	}
}

// enqueue makes later entries for the same table row wait behind a consumed entry.
func (l *WaitList) enqueue(row *batch.Row) {
	id := row.Taken.ID
	if sum := row.Taken.Sum; sum != nil && sum.ID != id { // it was merged into an older record
		l.dequeue(id)
		id = sum.ID
	}
	waiting := l.findOrAdd(row)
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
func (l *WaitList) forgetRow(row *batch.Row) {
	if row.Taken != nil {
		l.dequeue(row.Taken.ID)
	} else {
		delete(l.rejected, row.Name())
	}
	if row.IsForTable() {
		l.removeIfUnused(l.find(row))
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

// ForgetOld removes rows whose retry is long overdue, which means that their Redis keys were deleted or parked.
func (l *WaitList) ForgetOld(now time.Time) {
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
