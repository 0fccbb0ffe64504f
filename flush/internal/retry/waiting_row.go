package retry

import (
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A waitingRow is a table row that is locked, depends on a locked row, or has consumed entries waiting for it.
type waitingRow struct {
	target      string // its key in WaitList.rows
	route       *route.Route
	entries     []int64 // sorted IDs of the consumed entries that wait for the row
	dependent   bool    // the row isn't locked itself, and only waits for other rows
	lacksParent bool    // one of its entries has waited for a parent row, or for a shared row

	firstConflictAt time.Time // zero until the first conflict
	conflicts       int       // attempts that found the row locked or dependent
	dueAt           time.Time // the earliest time of the next attempt

	lockTimeouts   int       // transactions that blocked on the row's lock in vain
	cooldownUntil  time.Time // until then, no transaction blocks on the row's lock
	soloRejections int       // rejections while it was tried without the rows that depend on it
}

// hasConflicted reports whether an attempt has found the row locked or dependent.
func (w *waitingRow) hasConflicted() bool { return !w.firstConflictAt.IsZero() }

// isOverdue reports whether only a dirty key waits for the row, and that key has missed its retry by over maxDelay.
func (w *waitingRow) isOverdue(now time.Time) bool {
	return len(w.entries) == 0 && now.Sub(w.dueAt) > maxDelay
}

// isStarving reports whether the row has had repeated conflicts.
func (w *waitingRow) isStarving() bool { return w.conflicts >= conflictsUntilStarving }

// addEntry adds the ID of a waiting entry, and reports whether it is new.
func (w *waitingRow) addEntry(id int64) (isNew bool) {
	i, found := slices.BinarySearch(w.entries, id)
	if found {
		return false
	}
	w.entries = slices.Insert(w.entries, i, id)
	return true
}

// removeEntry removes an ID, which must be present.
func (w *waitingRow) removeEntry(id int64) {
	i, _ := slices.BinarySearch(w.entries, id)
	if i == 0 {
		// Entries usually leave oldest first, which needs no copying.
		w.entries = w.entries[1:]
		return
	}
	w.entries = slices.Delete(w.entries, i, i+1)
}
