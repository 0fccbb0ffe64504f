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

// A change may fail merely because it overtook one that waits for a lock. Its row is then dependent: it waits too,
// instead of being parked.
//
//	Waiting change             Dependent change          Fails with             Detected by
//	insert user 7              insert user 7's order     foreign key violation  TryWaitForReference
//	insert user 7              update user 7             no such row            followsWaitingInsert
//	rename user 7 from "ann"   rename user 8 to "ann"    unique violation       TryWaitForUniqueValue
//
// Only a row in WaitList.failed can be a waiting insert, because a row that was skipped as locked already exists.

// TryWaitForReference makes a change wait if a waiting change may resolve its foreign key violation, by inserting or
// deleting another row. It reports whether the change now waits.
func (l *WaitList) TryWaitForReference(change *batch.Change, now time.Time) bool {
	lacksPrimaryKey := !change.Route.IsCustom() && len(change.Route.Table.Key) == 0
	if lacksPrimaryKey {
		// Without a primary key, a whole list or stream is kept in order as if it were one row. All its later entries
		// would wait behind this one, so parking it is better.
		return false
	}

	isLocked := func(row *waitingRow) bool { return !row.dependent }
	cause := l.oldestFailed(now, isLocked)
	return l.tryWaitFor(cause, change, now)
}

// TryWaitForUniqueValue makes a change wait if a waiting change to the same table may resolve its unique constraint
// violation, by freeing the value. It reports whether the change now waits.
func (l *WaitList) TryWaitForUniqueValue(change *batch.Change, now time.Time) bool {
	isLockedInSameTable := func(row *waitingRow) bool {
		return !row.dependent && mayWriteTo(row.route, change.Route.Table.Name)
	}
	cause := oldest(maps.Values(l.rows), now, isLockedInSameTable)
	return l.tryWaitFor(cause, change, now)
}

// tryWaitFor makes a rejected change wait instead of being parked, if that can help, and reports whether it did. cause
// is the oldest waiting row that could explain the rejection, or nil.
func (l *WaitList) tryWaitFor(cause *waitingRow, change *batch.Change, now time.Time) bool {
	ownRow := l.find(change)
	if ownRow != nil && l.mayRetryWithLinkedRows(ownRow, now) {
		ownRow.soloRejections++
		return true
	}
	if cause != nil && l.precedes(cause, change) {
		l.markDependent(change, now)
		return true
	}

	// No earlier change explains the rejection, and the row isn't locked.
	l.removeIfUnused(ownRow)
	return false
}

// mayRetryWithLinkedRows reports whether a previously locked row gets an extra attempt. Such a row is retried alone,
// so it may have been rejected only because its linked rows weren't in the transaction (see HasLinkedRows).
func (l *WaitList) mayRetryWithLinkedRows(row *waitingRow, now time.Time) bool {
	const maxSoloRejections = 2
	wasLocked := !row.dependent
	return wasLocked && row.soloRejections < maxSoloRejections && l.HasLinkedRows(now)
}

func (l *WaitList) markDependent(change *batch.Change, now time.Time) {
	row := l.countConflict(change, delayPerDependentRow, now)
	row.dependent = true

	// The row may not exist yet, so later updates to it may have to wait too.
	l.failed[row] = true
}

// RecordRejectedCommit records that a deferred constraint rejected a transaction, possibly because it skipped locked rows.
func (l *WaitList) RecordRejectedCommit(changes []batch.Change, now time.Time) {
	l.hasDeferredConstraint = true
	for i := range changes {
		change := &changes[i]
		if wasLocked := change.Is(batch.Wait, batch.LockedRow) && !change.Outlook.IsBehindInsert; wasLocked {
			// The delay normally grows with the number of waiting rows. Here, the row gets only the minimum.
			const noDelayPerRow = 0
			l.countConflict(change, noDelayPerRow, now)
		}
	}
}

// HasLinkedRows reports whether some waiting rows may have to commit together. For example, if users 7 and 8 swap
// names, a deferred unique constraint accepts both updates in one transaction, but neither alone.
func (l *WaitList) HasLinkedRows(now time.Time) bool {
	isDependent := func(row *waitingRow) bool { return row.dependent }
	return l.hasDeferredConstraint && l.oldestFailed(now, isDependent) != nil
}

// MayInsertLater reports whether a mapping has a change that waits for a locked row and may insert a row.
func (l *WaitList) MayInsertLater(r *route.Route, now time.Time) bool {
	if l.IsTableLocked(r, now) {
		return true
	}
	return l.oldestFailed(now, func(row *waitingRow) bool { return row.route == r }) != nil
}

// An insertCache holds the result of oldestInsertInto, which may be nil, for the table of each mapping.
type insertCache map[*route.Route]*waitingRow

// followsWaitingInsert reports whether change is an update whose row may yet be inserted by an earlier change.
func (l *WaitList) followsWaitingInsert(change *batch.Change, cache insertCache, now time.Time) bool {
	if len(l.failed) == 0 || !change.IsForTable() || !onlyUpdates(change.Route) {
		return false
	}

	insert, isCached := cache[change.Route]
	if !isCached {
		insert = l.oldestInsertInto(change.Route.Table.Name, now)
		cache[change.Route] = insert
	}
	return insert != nil && l.precedes(insert, change)
}

func (l *WaitList) oldestInsertInto(table string, now time.Time) *waitingRow {
	return l.oldestFailed(now, func(row *waitingRow) bool {
		return !onlyUpdates(row.route) && mayWriteTo(row.route, table)
	})
}

func onlyUpdates(r *route.Route) bool { return r.Table.Write == dialect.Update }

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
	for row := range rows {
		if !row.hasConflicted() || row.isOverdue(now) || !matches(row) {
			continue
		}
		if found == nil || row.firstConflictAt.Before(found.firstConflictAt) {
			found = row
		}
	}
	return found
}

// precedes reports whether cause is another row that started waiting no later than the change's own row.
func (l *WaitList) precedes(cause *waitingRow, change *batch.Change) bool {
	own := l.find(change)
	if own == cause {
		return false
	}
	if own == nil || !own.hasConflicted() {
		return true
	}
	return cause.firstConflictAt.Compare(own.firstConflictAt) <= 0
}
