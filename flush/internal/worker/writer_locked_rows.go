package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A transaction aborts as soon as it hits one of the application's locks. The writer then tries these in turn:
//
//  1. Repeat the transaction, skipping locked rows.
//  2. Repeat it, also allowing it to block briefly on the lock of its first row.
//  3. Split the changes until only those with locked rows are left, and postpone them to a later batch.
//
// Postponed changes are tracked in the wait list (w.waiting), and wait outside of any transaction.

// starvingRowsBudget is how long a batch keeps starting transactions that block on a single row's lock.
const starvingRowsBudget = time.Second

// writeLockedRows retries the changes whose rows were locked. Each group holds the changes for one row.
//
// A row that was found locked repeatedly is starving, and gets a transaction of its own that blocks on the lock.
// All other changes are then written together.
func (w *writer) writeLockedRows(ctx context.Context, b *pendingBatch, groups [][]batch.Change) error {
	starving, rest := w.splitOffStarving(groups)
	untried, err := w.writeStarving(ctx, b, starving)
	if err != nil {
		return err
	}
	for _, group := range untried {
		rest = append(rest, group...)
	}
	return w.writeChanges(ctx, b, rest)
}

// splitOffStarving separates the groups that get their own transactions from all other changes.
func (w *writer) splitOffStarving(groups [][]batch.Change) (starving [][]batch.Change, rest []batch.Change) {
	// Rows that are linked by a deferred constraint may be rejected unless they share a transaction.
	mustCommitTogether := w.waiting.HasLinkedRows(time.Now())
	for _, group := range groups {
		if !mustCommitTogether && w.isStarving(group) {
			starving = append(starving, group)
		} else {
			rest = append(rest, group...)
		}
	}
	return starving, rest
}

// writeStarving writes one group at a time while starvingRowsBudget lasts, and returns those that it didn't try.
func (w *writer) writeStarving(
	ctx context.Context, b *pendingBatch, groups [][]batch.Change,
) (untried [][]batch.Change, err error) {
	deadline := time.Now().Add(starvingRowsBudget)
	for i, group := range groups {
		// Check isStarving again: if an earlier group has wasted time on a lock that it didn't get, the wait list
		// starts a cooldown, during which no row counts as starving.
		mayBlock := time.Now().Before(deadline) && w.isStarving(group)
		if !mayBlock {
			return groups[i:], nil
		}
		if err := w.writeChanges(ctx, b, group); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (w *writer) isStarving(group []batch.Change) bool {
	return w.waiting.NeedsBlockingTx(&group[0], time.Now())
}

// handleLockConflict handles a transaction that failed on a lock. It repeats the transaction if an escalated lock
// policy may help. Otherwise it splits the changes until it has isolated one with a locked row, and postpones it.
func (w *writer) handleLockConflict(ctx context.Context, b *pendingBatch, tx txResult) error {
	conflict := retry.Conflict{Policy: tx.limits.LockPolicy, Took: tx.took}
	if tryAgain := w.waiting.Escalate(tx.changes, conflict, time.Now()); tryAgain {
		return w.writeChanges(ctx, b, tx.changes)
	}

	if len(tx.changes) == 1 {
		change := &tx.changes[0]
		if !change.IsForTable() {
			// The change was only being parked or dropped, so the lock isn't on its row.
			return tx.err
		}
		w.waiting.RecordLocked(change, conflict, time.Now())
		return w.writeLater(ctx, b, change)
	}

	if failure := w.sink.AsTableError(tx.err); failure != nil && conflict.IsSlow() {
		// The transaction took long to fail, and kept its other rows locked meanwhile. A bisection would repeat
		// that at every step.
		return w.writeSingly(ctx, b, tx.changes, failure.Table)
	}
	return w.writeHalves(ctx, b, tx.changes)
}

// writeSingly writes each change of the given mapping in its own transaction, until its whole table appears to be
// locked. The changes of other mappings are written as usual.
func (w *writer) writeSingly(ctx context.Context, b *pendingBatch, changes []batch.Change, mapping string) error {
	for r, remaining := range batch.ByRoute(changes) {
		for r.Name == mapping && len(remaining) > 0 && !w.waiting.IsTableLocked(r, time.Now()) {
			if err := w.writeChanges(ctx, b, remaining[:1]); err != nil {
				return err
			}
			remaining = remaining[1:]
		}
		// Whatever is left belongs to another mapping, or to a locked table, which writeChanges postpones untried.
		if err := w.writeChanges(ctx, b, remaining); err != nil {
			return err
		}
	}
	return nil
}

// tryWaitForDependency adds a change to the wait list if the database may have rejected it only because it overtook a
// postponed change, such as one that inserts its parent row or frees a unique value. It reports whether it added the
// change.
func (w *writer) tryWaitForDependency(change *batch.Change, class dialect.Class, txErr error) bool {
	if class == dialect.BadReference {
		return w.waiting.TryWaitForReference(change, time.Now())
	}
	db := w.sink.SQL
	isDuplicate := class == dialect.BadRow && db != nil && db.Tables.IsDuplicate(txErr, db.ErrorCodeOf)
	if isDuplicate {
		return w.waiting.TryWaitForUniqueValue(change, time.Now())
	}
	return false
}

// writeLater postpones a change. A dirty key just stays dirty, but a consumed entry has left its Redis key, and must
// be kept in lockkeeper_parked.
func (w *writer) writeLater(ctx context.Context, b *pendingBatch, change *batch.Change) error {
	if needsTx := w.postponeChange(b, change); !needsTx {
		return nil
	}
	// postponeChange has flagged the change, so this stores it in lockkeeper_parked instead of its table.
	return w.writeChanges(ctx, b, []batch.Change{*change})
}

// postponeChange leaves a change for a later batch. It reports whether a transaction must first store it in
// lockkeeper_parked.
func (w *writer) postponeChange(b *pendingBatch, change *batch.Change) (needsTx bool) {
	return w.waiting.Postpone(b.Batch, &b.taken.Retries, change, time.Now())
}

// hasLockedRows reports whether any dirty key or consumed entry is postponed because its row is locked. The
// reader must be idle, because it shares consumer, which may be nil.
func (w *writer) hasLockedRows(consumer *take.Consumer) bool {
	return w.hasLockedMarks || (consumer != nil && consumer.HasLockedRows(w.pauser.paused))
}
