package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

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

// hasLockedRows reports whether any dirty key or consumed entry waits because its row is locked. The
// reader must be idle, because it shares consumer, which may be nil.
func (w *writer) hasLockedRows(consumer *take.Consumer) bool {
	return w.hasLockedMarks || (consumer != nil && consumer.HasLockedRows(w.pauser.paused))
}
