package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A statement such as ALTER TABLE blocks every row of a table. Finding that out row by row would take one failed
// transaction each, so after a few of them, all rows of the mapping are postponed.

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

// noteTableConflict counts a newly locked row of a mapping, and presumes its table locked if there is enough evidence.
func (l *WaitList) noteTableConflict(r *route.Route, conflict Conflict, delayPerRow time.Duration, now time.Time) {
	const (
		minFailedRows = 3
		minTimeSpent  = 250 * time.Millisecond
	)
	table := l.tables[r]
	if table == nil || table.isOutdated(now) {
		table = &tableLock{since: now}
		l.tables[r] = table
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
