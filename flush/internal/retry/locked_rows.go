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
func (l *WaitList) NoteLocked(row *batch.Row, conflict Conflict, now time.Time) {
	delayPerRow := delayPerFailedRow
	if conflict.IsSlow() {
		delayPerRow = delayPerTimeSpent * conflict.Took
	}
	waiting := l.countConflict(row, delayPerRow, now)
	waiting.dependent = false
	l.failed[waiting] = true
	if waiting.conflicts > 1 {
		return // a row that is still locked says nothing new about its table
	}

	l.noteTableConflict(row.Route, conflict, delayPerRow, now)
}

// countConflict counts a conflict on a row, and sets the time of its next attempt.
func (l *WaitList) countConflict(row *batch.Row, delayPerRow time.Duration, now time.Time) *waitingRow {
	waiting := l.findOrAdd(row)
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
func (l *WaitList) nextTry(row *batch.Row, now time.Time) time.Time {
	next := now.Add(minLockedDelay)
	if waiting := l.findOrAdd(row); waiting.notBefore.After(next) {
		next = waiting.notBefore
	}
	if table := l.tables[row.Route]; table != nil && table.lockedUntil.After(next) {
		next = table.lockedUntil
	}
	return next
}

// SplitOffLocked separates the entries for previously locked rows, so that they don't delay the others. It groups them
// by table row, starting with the row that has gone longest without a lock wait.
func (l *WaitList) SplitOffLocked(rows []batch.Row) (others []batch.Row, groups [][]batch.Row) {
	if len(l.rows) == 0 {
		return rows, nil
	}
	byRow := make(map[*waitingRow][]batch.Row)
	var order []*waitingRow
	for i := range rows {
		var waiting *waitingRow
		if canSplitOff(&rows[i]) {
			waiting = l.find(&rows[i])
		}
		if waiting == nil || waiting.conflicts == 0 {
			others = append(others, rows[i])
			continue
		}
		if byRow[waiting] == nil {
			order = append(order, waiting)
		}
		byRow[waiting] = append(byRow[waiting], rows[i])
	}
	slices.SortStableFunc(order, func(a, b *waitingRow) int { return a.nextLockWait.Compare(b.nextLockWait) })
	for _, waiting := range order {
		groups = append(groups, byRow[waiting])
	}
	return others, groups
}

// canSplitOff reports whether a row may be written after the rest of its batch.
func canSplitOff(row *batch.Row) bool {
	if !row.IsTaken() {
		return true
	}
	// Entries from a staged batch advance a checkpoint, so they must commit in order.
	isFromStagedBatch := row.Taken.Retry == nil
	return !isFromStagedBatch && row.IsForTable()
}
