package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// A transaction aborts as soon as it hits one of the application's locks. The session repeats it under a stricter
// retry.LockPolicy, or in smaller parts, until only the locked rows are left. Those wait in the retry.WaitList.

// starvingRowsBudget is how long a batch keeps starting transactions that wait for a single row.
const starvingRowsBudget = time.Second

// writeLockedRows retries previously locked rows. Each group holds the entries for one table row.
//
// A row that was found locked repeatedly is starving. While starvingRowsBudget lasts, each such row gets a
// transaction of its own, which waits for the lock. All other rows are then written together.
func (s *Session) writeLockedRows(ctx context.Context, b *pendingBatch, groups [][]batch.Change) error {
	var starving [][]batch.Change
	var rest []batch.Change
	mustCommitTogether := s.waiting.HasLinkedRows(time.Now()) // a deferred constraint may reject them one by one
	for _, group := range groups {
		if !mustCommitTogether && s.waiting.IsStarving(&group[0], time.Now()) {
			starving = append(starving, group)
		} else {
			rest = append(rest, group...)
		}
	}

	deadline := time.Now().Add(starvingRowsBudget)
	for len(starving) > 0 && time.Now().Before(deadline) {
		group := starving[0]
		if !s.waiting.IsStarving(&group[0], time.Now()) {
			break // the previous wait failed, so lock waits are suspended
		}
		if err := s.writeChanges(ctx, b, group); err != nil {
			return err
		}
		starving = starving[1:]
	}

	for _, group := range starving {
		rest = append(rest, group...)
	}
	return s.writeChanges(ctx, b, rest)
}

// handleLockConflict handles a transaction that failed on a lock. It repeats the transaction if a stricter lock
// policy may help. Otherwise it splits the rows until it has isolated a locked one, which it postpones.
func (s *Session) handleLockConflict(ctx context.Context, b *pendingBatch, changes []batch.Change, failed txResult) error {
	conflict := retry.Conflict{Policy: failed.limits.LockPolicy, Took: failed.took}
	if tryAgain := s.waiting.NoteConflict(changes, conflict, time.Now()); tryAgain {
		return s.writeChanges(ctx, b, changes)
	}
	if len(changes) == 1 {
		change := &changes[0]
		if !change.IsForTable() { // it was only being parked or dropped, so the lock isn't on its table row
			return failed.err
		}
		s.waiting.NoteLocked(change, conflict, time.Now())
		return s.writeLater(ctx, b, change)
	}
	if failure := s.sink.AsTableError(failed.err); failure != nil && conflict.IsSlow() {
		// The transaction took long to fail, and kept its other rows locked meanwhile. A bisection would repeat that
		// at every step.
		return s.writeSingly(ctx, b, changes, failure.Table)
	}
	return s.writeHalves(ctx, b, changes)
}

// writeSingly writes each row of the given mapping in its own transaction, until its whole table appears to be
// locked. The rows of other mappings are written as usual.
func (s *Session) writeSingly(ctx context.Context, b *pendingBatch, changes []batch.Change, mapping string) error {
	for r, run := range batch.ByRoute(changes) {
		for len(run) > 0 {
			n := len(run)
			if r.Name == mapping && !s.waiting.IsTableLocked(r, time.Now()) {
				n = 1
			}
			if err := s.writeChanges(ctx, b, run[:n]); err != nil {
				return err
			}
			run = run[n:]
		}
	}
	return nil
}

// tryWaitForDependency adds a row to the wait list if the database may have rejected it only because it overtook a
// waiting change, such as one that inserts its parent row or frees a unique value. It reports whether the row now
// waits.
func (s *Session) tryWaitForDependency(change *batch.Change, class dialect.Class, txErr error) bool {
	if class == dialect.BadReference {
		return s.waiting.TryWaitForReference(change, time.Now())
	}
	db := s.sink.SQL
	isDuplicate := class == dialect.BadRow && db != nil && db.Tables.IsDuplicate(txErr, db.Code)
	if isDuplicate {
		return s.waiting.TryWaitForUniqueValue(change, time.Now())
	}
	return false
}

// writeLater postpones a row, and stores it in lockkeeper_parked if necessary.
func (s *Session) writeLater(ctx context.Context, b *pendingBatch, change *batch.Change) error {
	if needsTx := s.postponeChange(b, change); !needsTx {
		return nil
	}
	return s.writeChanges(ctx, b, []batch.Change{*change})
}

// postponeChange leaves a row for a later batch. It reports whether a transaction must first store it in
// lockkeeper_parked.
func (s *Session) postponeChange(b *pendingBatch, change *batch.Change) (needsTx bool) {
	return s.waiting.Postpone(b.Batch, &b.taken.Retries, change, time.Now())
}

// hasLockedRows reports whether changes wait for rows that another transaction has locked.
func (s *Session) hasLockedRows() bool {
	return s.hasLockedMarks || (s.consumer != nil && s.consumer.HasLockedRows())
}
