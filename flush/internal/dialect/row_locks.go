package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A rowLock is the lock that a lookup takes.
type rowLock string

const (
	noLock         rowLock = "none"
	shareLock      rowLock = "share" // only where a database needs it to see the newest rows
	updateLock     rowLock = "update"
	skipLockedRows rowLock = "free" // updateLock with SKIP LOCKED
)

// canLockRows reports whether SKIP LOCKED reliably identifies locked rows. A row-level security policy can also
// hide rows from a locking read, and a view may not support locks.
func (p *plan) canLockRows() bool {
	if p.server.facts().hasOneWriter || p.lacksSkipLocked {
		return false
	}
	return p.exists() && !p.isView() && !p.hasTrait(rowPolicy)
}

// AwaitRow waits for the lock on the first row that a write would change. rows is Changes.Compared for one entry,
// or the entry's key. The transaction must not hold any locks yet. AwaitRow returns false if there is no row to
// lock.
func (db *DB) AwaitRow(ctx context.Context, tx *sql.Tx, t *Table, rows [][]any, wait time.Duration) (locked bool, err error) {
	hasCompleteKey := len(t.Key) > 0 && len(rows) > 0 && len(rows[0]) >= len(t.Key)
	if !hasCompleteKey {
		return false, nil
	}
	if t.neverUpdates() { // locking a row needs the UPDATE privilege, which the user may then lack
		return false, nil
	}
	if err := db.server.limitWaits(ctx, tx, wait); err != nil {
		return false, err
	}
	err = db.withPlan(ctx, tx, t, "wait for a row of", func(_ Queryer, p *plan) (err error) {
		w := &writer{db: db, tx: tx, plan: p}
		locked, err = w.lockFirstChangedRow(ctx, rows, wait)
		return err
	})
	// The statement was waiting for a row lock, so a statement timeout also means that the row is busy.
	if db.IsTimeout(err, db.server.guessCode) {
		err = fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return locked, err
}

// lockFirstChangedRow locks the first of rows that needs a write. A single row is assumed to need one.
func (w *writer) lockFirstChangedRow(ctx context.Context, rows [][]any, wait time.Duration) (locked bool, err error) {
	if !w.plan.canLockRows() {
		return false, nil
	}
	outcomes := make([]Outcome, len(rows)) // all start as Written, which here means that the row needs a write
	if len(rows) > 1 {
		if err := w.markUnchanged(ctx, rows, outcomes); err != nil {
			return false, err
		}
	}
	waitingPlan := w.plan.withLimits(statementLimits{lockWait: wait}).keyPlan
	first := slices.Index(outcomes, Written)
	if first < 0 {
		return false, nil
	}
	err = matchRows(ctx, w.tx, waitingPlan, rows[first:first+1], updateLock, func(int, []any) error {
		locked = true
		return nil
	})
	return locked, err
}

// lockFreeRows locks the existing rows that are still to be written, which are those with the outcome Written. If
// SKIP LOCKED omits a row that a plain read finds, another transaction has locked it, and its outcome becomes Busy.
func (w *writer) lockFreeRows(ctx context.Context, rows [][]any, outcomes []Outcome) error {
	_, candidates := filterByOutcome(rows, outcomes, Written)
	_, skipped, err := w.splitByLookup(ctx, rows, candidates, skipLockedRows)
	if err != nil {
		return err
	}
	busy, missing, err := w.splitByLookup(ctx, rows, skipped, noLock)
	if err != nil {
		return err
	}
	// Of several keys that a column treats as equal, a lookup may match only one. Try again, because this
	// transaction may hold the lock itself.
	_, busy, err = w.splitByLookup(ctx, rows, busy, skipLockedRows)
	if err != nil {
		return err
	}
	for _, i := range busy {
		outcomes[i] = Busy
	}
	if !w.plan.server.writesWait() {
		return nil
	}
	// On this database, the write itself would wait for locks, so acquire the remaining ones now. Locking the missing
	// rows fails if the application is inserting one of them. lockParents covers the rows that foreign keys refer to.
	if _, _, err := w.splitByLookup(ctx, rows, missing, updateLock); err != nil {
		return err
	}
	pending, _ := filterByOutcome(rows, outcomes, Written)
	return w.plan.server.lockParents(ctx, w.tx, w.plan, pending)
}

// splitByLookup looks up the rows at the given indexes, and divides the indexes by whether a row was found.
func (w *writer) splitByLookup(ctx context.Context, rows [][]any, indexes []int, lock rowLock) (found, others []int, err error) {
	matched := make([]bool, len(indexes))
	selected := lists.Map(indexes, func(i int) []any { return rows[i] })
	err = matchRows(ctx, w.tx, w.plan.keyPlan, selected, lock, func(n int, _ []any) error {
		matched[n] = true
		return nil
	})
	if err != nil {
		return nil, nil, err
	}
	for n, i := range indexes {
		if matched[n] {
			found = append(found, i)
		} else {
			others = append(others, i)
		}
	}
	return found, others, nil
}
