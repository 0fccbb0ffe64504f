package retry

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A row that had a lock conflict is retried after the rest of its batch, because it may well be locked still.
// Three separate times restrict the retry:
//
//	Time                Set after                      Until then
//	row.dueAt           a conflict on the row          the row's next attempt is delayed
//	table.lockedUntil   many conflicts or a slow one   the whole table is presumed locked
//	row.cooldownUntil   a lock timeout on the row      the row may be tried, but without blocking on its lock

// A locked row's delay is minLockedDelay plus an amount for every waiting row, so that retries take only a share of the
// worker's time. The amount reflects what it cost to find the conflict. For example, with 1,000 waiting rows, a skipped
// row is delayed by 500 ms + 1,000 * 200 µs = 700 ms.
const (
	minLockedDelay       = MinDelay / 2
	delayPerSkippedRow   = 200 * time.Microsecond // the transaction skipped the row, and committed the others
	delayPerDependentRow = 2 * time.Millisecond   // a constraint rejected the row
	delayPerFailedRow    = 20 * time.Millisecond  // the row's own transaction failed on a lock
)

// delayPerTimeSpent is a multiplier: each second spent on a slow failure adds four seconds of delay.
const delayPerTimeSpent = 4

// RecordLocked records that a change failed on a lock in a transaction of its own. Its table is presumed locked after
// several such rows in succession, or after one slow failure.
func (l *WaitList) RecordLocked(change *batch.Change, conflict Conflict, now time.Time) {
	row := l.countConflict(change, conflict.delayPerRow(), now)
	row.dependent = false // the row is locked itself, even if it only waited for other rows before

	// The failed write may have been the row's insert, so later updates to the row have to wait for it.
	l.failed[row] = true

	// A row that was already known to be locked says nothing new about its table.
	isFirstConflict := row.conflicts == 1
	if isFirstConflict {
		l.countTableConflict(change.Route, conflict, now)
	}
}

// delayPerRow returns how much each waiting row adds to the delay after this conflict.
func (c Conflict) delayPerRow() time.Duration {
	if c.IsSlow() {
		return delayPerTimeSpent * c.Took
	}
	return delayPerFailedRow
}

// countConflict adds a change's row to l.rows, and sets the time of its next attempt. It counts one conflict per
// attempt, however many entries the row has.
func (l *WaitList) countConflict(change *batch.Change, delayPerRow time.Duration, now time.Time) *waitingRow {
	row := l.findOrAdd(change)
	if !row.hasConflicted() {
		row.firstConflictAt = now
	}
	if now.Before(row.dueAt) {
		return row // this attempt is already counted
	}

	row.conflicts++
	delay := minLockedDelay + time.Duration(len(l.rows))*delayPerRow
	row.dueAt = now.Add(min(delay, maxDelay))
	return row
}

// nextDueAt returns when to retry a consumed entry of the mapping r that waits for a locked row.
func (l *WaitList) nextDueAt(row *waitingRow, r *route.Route, now time.Time) time.Time {
	next := later(now.Add(minLockedDelay), row.dueAt)
	if table, ok := l.tables[r]; ok {
		next = later(next, table.lockedUntil)
	}
	return next
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// SplitOffLocked separates the changes to previously locked rows, so that they don't delay the others. It groups them
// by row, starting with the row whose cooldown ends first.
func (l *WaitList) SplitOffLocked(changes []batch.Change) (others []batch.Change, groups [][]batch.Change) {
	if len(l.rows) == 0 {
		return changes, nil
	}

	var lockedRows []*waitingRow
	changesByRow := make(map[*waitingRow][]batch.Change)
	for i := range changes {
		row, ok := l.rowToSplitOff(&changes[i])
		if !ok {
			others = append(others, changes[i])
			continue
		}
		if _, seen := changesByRow[row]; !seen {
			lockedRows = append(lockedRows, row)
		}
		changesByRow[row] = append(changesByRow[row], changes[i])
	}

	slices.SortStableFunc(lockedRows, byCooldownEnd)
	for _, row := range lockedRows {
		groups = append(groups, changesByRow[row])
	}
	return others, groups
}

// byCooldownEnd orders rows by when a transaction may next block on them. A lock timeout restarts the row's cooldown,
// so the rows take turns.
func byCooldownEnd(a, b *waitingRow) int { return a.cooldownUntil.Compare(b.cooldownUntil) }

// rowToSplitOff returns a change's row if that row has had a conflict and the change can be split off.
func (l *WaitList) rowToSplitOff(change *batch.Change) (row *waitingRow, ok bool) {
	if !canSplitOff(change) {
		return nil, false
	}
	if len(change.Route.Opposites) > 0 && !l.order.has(change) {
		return nil, false // after ForgetEntries, only its place in the batch keeps its opposites behind it
	}
	row = l.find(change)
	if row == nil || !row.hasConflicted() {
		return nil, false
	}
	return row, true
}

// canSplitOff reports whether a change may be written after the rest of its batch.
func canSplitOff(change *batch.Change) bool {
	if !change.IsConsumed() {
		return true
	}

	// New entries come from a staged batch in Redis. They advance a checkpoint, so they must commit in order.
	// A retried entry may be written later, unless it is being parked or dropped and so doesn't touch the row at all.
	return change.Taken.IsRetry && change.IsForTable()
}
