package retry

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A waitingRow is a table row that is locked, depends on a locked row, or has consumed entries waiting for it.
type waitingRow struct {
	target    string // its key in WaitList.rows
	route     *route.Route
	entries   []int64 // sorted IDs of the consumed entries that wait for the row
	dependent bool    // the row isn't locked itself, and only waits for other rows

	since     time.Time // the first conflict, or zero
	conflicts int       // attempts that found the row locked or dependent
	notBefore time.Time // the earliest time of the next attempt

	failedLockWaits int       // transactions that waited for the row's lock in vain
	nextLockWait    time.Time // until then, no transaction waits for this row's lock
	soloRejections  int       // rejections while it was tried without the rows that depend on it
}

// hasConflicted reports whether an attempt has found the row locked or dependent.
func (w *waitingRow) hasConflicted() bool { return !w.since.IsZero() }

// isOverdue reports whether only a dirty key waits for the row, and that key has missed its retry by over maxDelay.
func (w *waitingRow) isOverdue(now time.Time) bool {
	return len(w.entries) == 0 && now.Sub(w.notBefore) > maxDelay
}

// hasEntryBefore reports whether an entry older than id waits for the row, not counting the first skip entries.
func (w *waitingRow) hasEntryBefore(id int64, skip int) bool {
	return skip < len(w.entries) && w.entries[skip] < id
}
