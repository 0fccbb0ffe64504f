package retry

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A transaction aborts as soon as it hits one of the application's locks. Repeated conflicts escalate in steps:
//
//  1. Transactions lock their rows up front, and skip those that are already locked.
//  2. If that isn't enough, the first entry of a transaction may wait for its lock.
//  3. A row that fails on its own is postponed. If it stays locked, it is starving, and gets its own waiting transaction.
//  4. If several rows of a mapping fail in succession, the whole table is presumed locked, and is left alone for a while.

const (
	// conflictMemory is how long a conflict affects later transactions.
	conflictMemory = 10 * time.Second

	// slowFailure is the duration from which a failed transaction is too expensive to repeat. MySQL takes a second to
	// fail if it can't lock its rows up front.
	slowFailure = 900 * time.Millisecond

	// The wait for a row's lock doubles each time it fails, up to four seconds.
	firstLockWait        = time.Second
	maxLockWaitDoublings = 2

	conflictsUntilStarving = 2
)

// A locked row's delay is minLockedDelay plus an amount for every waiting row, so that retries take only a share of the
// worker's time. The amount reflects what it cost to find the conflict.
const (
	minLockedDelay       = MinDelay / 2
	delayPerSkippedRow   = 200 * time.Microsecond
	delayPerDependentRow = 2 * time.Millisecond
	delayPerFailedRow    = 20 * time.Millisecond
	delayPerTimeSpent    = 4 // multiplies the time that a conflict took, if it was measured
)

// A LockPolicy says how a transaction treats the application's locks.
type LockPolicy struct {
	SkipsBusy  bool          // lock the available rows up front, and skip the others
	FirstWait  time.Duration // how long the first entry may wait
	IsStarving bool          // the first entry was blocked so often that all its statements may wait
}

// A Conflict describes a transaction that failed on a lock.
type Conflict struct {
	Policy LockPolicy
	Took   time.Duration
}

// IsSlow reports whether the transaction took long to fail even though it wasn't meant to wait.
func (c Conflict) IsSlow() bool { return c.Policy.FirstWait == 0 && c.Took >= slowFailure }

// A tableLock collects the evidence that a mapping's whole table is locked.
type tableLock struct {
	failedRows  int // since the last successful write
	since       time.Time
	lockedUntil time.Time // zero until there is enough evidence
}

// IsTableLocked reports whether all rows of a mapping are postponed because its table appears to be locked.
func (l *WaitList) IsTableLocked(r *route.Route, now time.Time) bool {
	table := l.tables[r]
	return table != nil && now.Before(table.lockedUntil)
}

// IsStarving reports whether a row has been locked so often that it should now get its own waiting transaction.
func (l *WaitList) IsStarving(row *batch.Row, now time.Time) bool {
	waiting := l.find(row)
	return waiting != nil && waiting.conflicts >= conflictsUntilStarving && l.lockWaitFor(row, now) > 0
}

// lockWaitFor returns how long a transaction that starts with row may wait for its lock.
func (l *WaitList) lockWaitFor(row *batch.Row, now time.Time) time.Duration {
	if now.Before(l.nextLockWait) || !row.IsForTable() {
		return 0
	}
	waiting := l.find(row)
	if waiting == nil {
		return firstLockWait
	}
	if now.Before(waiting.nextLockWait) {
		return 0
	}
	return firstLockWait << min(waiting.failedLockWaits, maxLockWaitDoublings)
}

// LockPolicyFor returns the policy for a transaction. Locking up front costs time, so it is only used after a conflict.
func (l *WaitList) LockPolicyFor(rows []batch.Row, now time.Time) LockPolicy {
	policy := LockPolicy{SkipsBusy: now.Before(l.skipLockedUntil)}
	first := &rows[0]
	last := &rows[len(rows)-1]
	switch {
	case l.IsStarving(first, now) && first.Target() == last.Target():
		policy.FirstWait = l.lockWaitFor(first, now)
		policy.IsStarving = true
	case now.Before(l.waitFirstUntil) && l.find(first) == nil:
		policy.FirstWait = l.lockWaitFor(first, now)
	}
	return policy
}

// NoteConflict escalates the lock policy, and reports whether the same transaction is worth repeating under it.
func (l *WaitList) NoteConflict(rows []batch.Row, conflict Conflict, now time.Time) (tryAgain bool) {
	l.skipLockedUntil = now.Add(conflictMemory)
	if conflict.Policy.SkipsBusy {
		l.waitFirstUntil = now.Add(conflictMemory)
	}
	if conflict.Policy.FirstWait > 0 {
		l.noteFailedLockWait(&rows[0], conflict.Took, now)
		return false
	}
	if conflict.IsSlow() {
		return false
	}
	if !conflict.Policy.SkipsBusy {
		return true
	}
	return l.LockPolicyFor(rows, now).FirstWait > 0
}

// noteFailedLockWait suspends lock waits in proportion to the time that a failed one has wasted: briefly for all
// rows, and longer for the row that was waited for.
func (l *WaitList) noteFailedLockWait(row *batch.Row, took time.Duration, now time.Time) {
	const (
		negligibleWait    = 300 * time.Millisecond
		rowCooldownFactor = 9 // one row gets at most a tenth of the time
	)
	if took <= negligibleWait {
		return
	}
	l.nextLockWait = now.Add(cooldownFactor * took)
	waiting := l.findOrAdd(row)
	waiting.failedLockWaits++
	waiting.nextLockWait = now.Add(rowCooldownFactor * took)
}

// NoteLocked records that a row failed on a lock in a transaction of its own. Its table is presumed locked after several
// such rows in succession, or after one slow failure.
func (l *WaitList) NoteLocked(row *batch.Row, conflict Conflict, now time.Time) {
	const (
		minFailedRows = 3
		minTimeSpent  = 250 * time.Millisecond
	)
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

	table := l.tables[row.Route]
	if table == nil || table.isOutdated(now) {
		table = &tableLock{since: now}
		l.tables[row.Route] = table
	}
	table.failedRows++
	timeSpent := now.Sub(table.since)
	keepsFailing := table.failedRows >= minFailedRows && timeSpent >= minTimeSpent
	if keepsFailing || conflict.IsSlow() {
		delay := max(delayPerTimeSpent*timeSpent, delayPerRow)
		table.lockedUntil = now.Add(min(delay, conflictMemory))
	}
}

// isOutdated reports whether the evidence is too old or has already been acted on.
func (t *tableLock) isOutdated(now time.Time) bool {
	return now.Sub(t.since) > conflictMemory || !t.lockedUntil.IsZero()
}

// countConflict counts a conflict on a row, and sets the time of its next attempt.
func (l *WaitList) countConflict(row *batch.Row, delayPerRow time.Duration, now time.Time) *waitingRow {
	waiting := l.findOrAdd(row)
	if waiting.since.IsZero() {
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
	if row.Taken == nil {
		return true
	}
	// Entries from a staged batch advance a checkpoint, so they must commit in order.
	return row.Taken.Retry != nil && row.IsForTable()
}
