package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A statement such as ALTER TABLE locks every row of a table. Finding that out row by row would take one failed
// transaction each, so after a few of them, all rows of the mapping wait.

// A tableLock collects the evidence that a mapping's whole table is locked.
type tableLock struct {
	failedRows  int       // since the last successful write
	since       time.Time // when the first of those rows failed
	lockedUntil time.Time // zero until there is enough evidence
}

// IsTableLocked reports whether all rows of a mapping wait because its table appears to be locked.
func (l *WaitList) IsTableLocked(r *route.Route, now time.Time) bool {
	table := l.tables[r]
	return table != nil && now.Before(table.lockedUntil)
}

// countTableConflict counts a newly locked row of a mapping, and presumes its table locked if there is enough evidence.
func (l *WaitList) countTableConflict(r *route.Route, conflict Conflict, now time.Time) {
	table := l.tables[r]
	if table == nil || table.isOutdated(now) {
		table = &tableLock{since: now}
		l.tables[r] = table
	}

	table.failedRows++
	if table.keepsFailing(now) || conflict.IsSlow() {
		table.presumeLocked(conflict, now)
	}
}

func (t *tableLock) keepsFailing(now time.Time) bool {
	const (
		minFailedRows = 3
		minTimeSpent  = 250 * time.Millisecond
	)
	return t.failedRows >= minFailedRows && now.Sub(t.since) >= minTimeSpent
}

// presumeLocked makes the table's rows wait in proportion to the time that its failures have cost.
func (t *tableLock) presumeLocked(latest Conflict, now time.Time) {
	timeSpent := now.Sub(t.since)
	delay := max(delayPerTimeSpent*timeSpent, latest.delayPerRow())
	t.lockedUntil = now.Add(min(delay, conflictMemory))
}

// isOutdated reports whether the evidence must be collected again.
func (t *tableLock) isOutdated(now time.Time) bool {
	isTooOld := now.Sub(t.since) > conflictMemory
	wasActedOn := !t.lockedUntil.IsZero()
	return isTooOld || wasActedOn
}
