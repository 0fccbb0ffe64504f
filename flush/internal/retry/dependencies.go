package retry

import (
	"iter"
	"maps"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// Changes to other rows overtake a waiting change, and can fail for that reason alone: a parent row or the row to update
// doesn't exist yet, or a unique value is still in use. Such a change is dependent, and waits for the earlier ones.

// TryWaitForReference adds a row to the list if a waiting change may resolve its foreign key violation, by inserting
// or deleting another row. It reports whether the row now waits.
func (l *WaitList) TryWaitForReference(change *batch.Change, now time.Time) bool {
	if !change.Route.IsCustom() && len(change.Route.Table.Key) == 0 {
		return false // without a primary key, all later entries would wait behind it, so parking is better
	}
	cause := l.oldestFailed(now, func(w *waitingRow) bool { return !w.dependent })
	return l.waitFor(cause, change, now)
}

// TryWaitForUniqueValue adds a row to the list if a waiting change to the same table may resolve its unique constraint
// violation, by freeing the value. It reports whether the row now waits.
func (l *WaitList) TryWaitForUniqueValue(change *batch.Change, now time.Time) bool {
	cause := oldest(maps.Values(l.rows), now, func(w *waitingRow) bool {
		return !w.dependent && mayWriteTo(w.route, change.Route.Table.Name)
	})
	return l.waitFor(cause, change, now)
}

// waitFor decides whether a rejected row should wait instead of being parked. cause is the oldest waiting row that
// could explain the rejection, or nil. If cause started waiting first, the rejected row is recorded as dependent.
func (l *WaitList) waitFor(cause *waitingRow, change *batch.Change, now time.Time) bool {
	const maxSoloRejections = 2 // extra attempts for a row that was rejected without its dependent rows
	own := l.find(change)
	wasLocked := own != nil && !own.dependent
	if wasLocked && own.soloRejections < maxSoloRejections && l.HasLinkedRows(now) {
		// The row's lock was released while it was being tried alone. A deferred constraint may only accept it together
		// with its dependent rows, so it gets another attempt.
		own.soloRejections++
		return true
	}
	if !l.precedes(cause, change) {
		l.removeIfUnused(own) // the rejection is genuine, and the row isn't locked
		return false
	}
	waiting := l.countConflict(change, delayPerDependentRow, now)
	waiting.dependent = true
	l.failed[waiting] = true // its table row may not exist yet, so later updates to it may have to wait
	return true
}

// NoteRejectedCommit records that a deferred constraint rejected a transaction, possibly because it skipped locked rows.
func (l *WaitList) NoteRejectedCommit(changes []batch.Change, now time.Time) {
	l.hasDeferredConstraint = true
	for i := range changes {
		change := &changes[i]
		// A transaction leaves a row waiting either because it is locked or because it hasn't been inserted yet.
		wasLocked := change.TableResult == batch.Waiting && !awaitsInsert(change)
		if wasLocked {
			const noDelayPerRow = 0
			l.countConflict(change, noDelayPerRow, now)
		}
	}
}

// HasLinkedRows reports whether a deferred constraint may require some waiting rows to commit together.
func (l *WaitList) HasLinkedRows(now time.Time) bool {
	if !l.hasDeferredConstraint {
		return false
	}
	return l.oldestFailed(now, func(w *waitingRow) bool { return w.dependent }) != nil
}

// MayInsertLater reports whether a mapping has a change that waits for a lock and may insert a row.
func (l *WaitList) MayInsertLater(r *route.Route, now time.Time) bool {
	if l.IsTableLocked(r, now) {
		return true
	}
	return l.oldestFailed(now, func(w *waitingRow) bool { return w.route == r }) != nil
}

// An insertCache saves repeated searches in followsWaitingInsert. It maps a mapping to the oldest waiting change that
// may insert into its table, or to nil if there is none.
type insertCache map[*route.Route]*waitingRow

// followsWaitingInsert reports whether row is an update whose table row may yet be inserted by an earlier change.
func (l *WaitList) followsWaitingInsert(change *batch.Change, cache insertCache, now time.Time) bool {
	table := change.Route.Table
	if table.Write != dialect.Update || len(l.failed) == 0 || !change.IsForTable() {
		return false
	}
	insert, cached := cache[change.Route]
	if !cached {
		insert = l.oldestFailed(now, func(w *waitingRow) bool {
			return w.route.Table.Write != dialect.Update && mayWriteTo(w.route, table.Name)
		})
		cache[change.Route] = insert
	}
	return l.precedes(insert, change)
}

// awaitsInsert reports whether Admit found that an earlier change may yet insert the table row that row updates.
func awaitsInsert(change *batch.Change) bool { return change.IfMissing == batch.Waiting }

// mayWriteTo reports whether a mapping may write to a table. User code can write to any table.
func mayWriteTo(r *route.Route, table string) bool {
	return r.IsCustom() || strings.EqualFold(r.Table.Name, table)
}

// oldestFailed is like oldest, for the rows whose write failed and which may therefore not exist yet.
func (l *WaitList) oldestFailed(now time.Time, matches func(*waitingRow) bool) *waitingRow {
	return oldest(maps.Keys(l.failed), now, matches)
}

// oldest returns the matching row with the earliest conflict, or nil. It skips abandoned rows, whose dirty keys are
// long overdue for a retry and may never be written.
func oldest(rows iter.Seq[*waitingRow], now time.Time, matches func(*waitingRow) bool) *waitingRow {
	var found *waitingRow
	for w := range rows {
		if !w.hasConflicted() || w.isOverdue(now) || !matches(w) {
			continue
		}
		if found == nil || w.since.Before(found.since) {
			found = w
		}
	}
	return found
}

// precedes reports whether cause, which may be nil, is another row that started waiting no later than row.
func (l *WaitList) precedes(cause *waitingRow, change *batch.Change) bool {
	if cause == nil {
		return false
	}
	own := l.find(change)
	if own == cause {
		return false
	}
	if own == nil || !own.hasConflicted() {
		return true
	}
	return !cause.since.After(own.since)
}
