package retry

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// Each conflict delays the next attempt for its table row. When that attempt is due, the row is written after the rest
// of its batch, because it may well be locked still.

// A locked row's delay is minLockedDelay plus an amount for every waiting row, so that retries take only a share of the
// worker's time. The amount reflects what it cost to find the conflict.
const (
	minLockedDelay       = MinDelay / 2
	delayPerSkippedRow   = 200 * time.Microsecond // the transaction skipped the row, and committed the others
	delayPerDependentRow = 2 * time.Millisecond   // a constraint rejected the row
	delayPerFailedRow    = 20 * time.Millisecond  // the row's own transaction failed on a lock
	delayPerTimeSpent    = 4                      // for a slow failure, the amount is this multiple of its duration
)

// NoteLocked records that a row failed on a lock in a transaction of its own. Its table is presumed locked after several
// such rows in succession, or after one slow failure.
func (l *WaitList) NoteLocked(change *batch.Change, conflict Conflict, now time.Time) {
	delayPerRow := delayPerFailedRow
	if conflict.IsSlow() {
		delayPerRow = delayPerTimeSpent * conflict.Took
	}
	waiting := l.countConflict(change, delayPerRow, now)
	waiting.dependent = false
	l.failed[waiting] = true
	if waiting.conflicts > 1 {
		return // a row that is still locked says nothing new about its table
	}

	l.noteTableConflict(change.Route, conflict, delayPerRow, now)
}

// countConflict counts a conflict on a row, and sets the time of its next attempt.
func (l *WaitList) countConflict(change *batch.Change, delayPerRow time.Duration, now time.Time) *waitingRow {
	waiting := l.findOrAdd(change)
	if !waiting.hasConflicted() {
		waiting.since = now
	}
	if now.Before(waiting.notBefore) {
		return waiting // another entry for the same row has already counted this conflict
	}
	waiting.conflicts++
	delay := minLockedDelay + time.Duration(len(l.rows))*delayPerRow
	waiting.notBefore = now.Add(min(delay, maxDelay))
	return waiting
}

// nextTry returns when to retry a consumed entry that waits for a locked row.
func (l *WaitList) nextTry(change *batch.Change, now time.Time) time.Time {
	next := now.Add(minLockedDelay)
	if waiting := l.findOrAdd(change); waiting.notBefore.After(next) {
		next = waiting.notBefore
	}
	if table := l.tables[change.Route]; table != nil && table.lockedUntil.After(next) {
		next = table.lockedUntil
	}
	return next
}

// SplitOffLocked separates the entries for previously locked rows, so that they don't delay the others. It groups them
// by table row, starting with the row that has gone longest without a lock wait.
func (l *WaitList) SplitOffLocked(changes []batch.Change) (others []batch.Change, groups [][]batch.Change) {
	if len(l.rows) == 0 {
		return changes, nil
	}
	byRow := make(map[*waitingRow][]batch.Change)
	var order []*waitingRow
	for i := range changes {
		var waiting *waitingRow
		if canSplitOff(&changes[i]) {
			waiting = l.find(&changes[i])
		}
		if waiting == nil || waiting.conflicts == 0 {
			others = append(others, changes[i])
			continue
		}
		if byRow[waiting] == nil {
			order = append(order, waiting)
		}
		byRow[waiting] = append(byRow[waiting], changes[i])
	}
	slices.SortStableFunc(order, func(a, b *waitingRow) int { return a.nextLockWait.Compare(b.nextLockWait) })
	for _, waiting := range order {
		groups = append(groups, byRow[waiting])
	}
	return others, groups
}

// canSplitOff reports whether a row may be written after the rest of its batch.
func canSplitOff(change *batch.Change) bool {
	if !change.IsConsumed() {
		return true
	}
	// Entries from a staged batch advance a checkpoint, so they must commit in order.
	isFromStagedBatch := change.Taken.Retry == nil
	return !isFromStagedBatch && change.IsForTable()
}
