package worker

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// errNeedsAllRows means that a deferred constraint rejected some rows, but may accept them together with the rest.
var errNeedsAllRows = errors.New("a deferred constraint rejected part of a batch")

// writeChanges writes changes in as many transactions as the sizer calls for.
//
// Writing is recursive. If a transaction fails, recoverTransaction picks a remedy, such as splitting the changes
// or setting one aside, and that remedy calls writeChanges again.
func (w *writer) writeChanges(ctx context.Context, b *pendingBatch, changes []batch.Change) error {
	for len(changes) > 0 {
		next := w.nextChunk(b, changes)
		err := w.writeChunk(ctx, b, next)
		if errors.Is(err, errNeedsAllRows) {
			// Try again with all remaining changes in one chunk.
			b.ignoresSizer = true
			continue
		}
		if err != nil {
			return err
		}
		changes = next.rest
	}
	return nil
}

// A chunk is the part of a list of changes that fits into one transaction.
type chunk struct {
	changes []batch.Change
	rest    []batch.Change // the changes that didn't fit
}

func (w *writer) nextChunk(b *pendingBatch, changes []batch.Change) chunk {
	if b.ignoresSizer {
		return chunk{changes: changes}
	}
	n := w.sizer.CountFitting(changes)
	return chunk{changes: changes[:n], rest: changes[n:]}
}

// writeChunk tries to write a chunk in one transaction. If that fails, it isolates the changes at fault and writes
// the others.
func (w *writer) writeChunk(ctx context.Context, b *pendingBatch, next chunk) error {
	// Leave out the changes of paused mappings, and those that the wait list (w.waiting) postpones for a later retry,
	// for example because their rows are locked.
	changes := w.deferPaused(b.Batch, next.changes)
	changes = w.waiting.Admit(b.Batch, &b.taken.Retries, changes, time.Now())
	if len(changes) == 0 {
		return nil
	}

	w.txNumber++
	tx := w.runTransaction(ctx, transaction{
		changes:   changes,
		limits:    w.limitsFor(b, changes),
		position:  b.position,
		isPartial: len(next.rest) > 0,
	})
	if tx.err != nil {
		return w.recoverTransaction(ctx, b, tx)
	}
	w.recordCommit(b, tx)
	w.warnOfUndecidedPolicies()
	return nil
}

// recoverTransaction writes what it can of a failed transaction's changes. It returns the transaction's error if
// no remedy applies.
func (w *writer) recoverTransaction(ctx context.Context, b *pendingBatch, tx txResult) error {
	if errors.Is(tx.err, sqlfence.ErrFenced) || ctx.Err() != nil {
		return tx.err
	}

	timedOut := tx.took >= job.WriteTimeout
	if tx.mayBeServerTimeout() {
		// A timeout recurs when the changes are retried, and a failover doesn't.
		timedOut = timedOut || w.suspectsTimeout
		w.suspectsTimeout = true
	}
	if timedOut {
		// The database may be down, or may have committed, so the transaction isn't repeated here.
		w.sizer.AdjustAfterTimeout(tx.changes, tx.took)
		return tx.err
	}

	if errors.Is(tx.err, sink.ErrFuncMayHideTimeout) {
		// The sink can't repeat the write itself, because a slow function needs a new WriteTimeout.
		w.job.Log.Warn("a write was rolled back", "error", tx.err)
		return w.writeChanges(ctx, b, tx.changes)
	}

	if db := w.sink.SQL; db != nil {
		switch {
		case db.YieldedToLock(tx.err):
			return w.handleLockConflict(ctx, b, tx)
		case db.IsTooSlow(tx.err) && len(tx.changes) > 1:
			// Unlike the timeout above, this one is known to have written nothing, so a retry is safe.
			w.sizer.AdjustAfterTimeout(tx.changes, tx.took)
			return w.writeHalves(ctx, b, tx.changes)
		case db.IsRefusedAtCommit(tx.err):
			return w.handleDeferredConstraint(ctx, b, tx)
		case db.IsProxyFailure(tx.err):
			return w.handleProxyFailure(ctx, b, tx)
		}
	}
	return w.handleFailure(ctx, b, tx)
}

// handleDeferredConstraint handles the violation of a constraint that is checked only at commit. For example, two
// rows that swap their unique values are only valid together.
func (w *writer) handleDeferredConstraint(ctx context.Context, b *pendingBatch, tx txResult) error {
	w.waiting.RecordRejectedCommit(tx.changes, time.Now())
	if tx.isPartial {
		return errNeedsAllRows
	}
	return w.handleFailure(ctx, b, tx)
}

// handleProxyFailure repeats a write once the database is reachable again. A change is only at fault if it keeps
// causing the failure, as by crashing its server process. A dirty key gets its further attempts in later batches.
func (w *writer) handleProxyFailure(ctx context.Context, b *pendingBatch, tx txResult) error {
	if err := w.runEmptyTransaction(ctx); err != nil {
		return tx.err
	}
	if len(tx.changes) == 1 && tx.changes[0].IsConsumed() && b.proxyRetries < retry.MaxAttempts {
		b.proxyRetries++
		return w.writeChanges(ctx, b, tx.changes)
	}
	return w.isolateRejected(ctx, b, tx, dialect.Unclear)
}

// writeHalves is one step of a bisection: it writes the two halves of changes in separate transactions.
func (w *writer) writeHalves(ctx context.Context, b *pendingBatch, changes []batch.Change) error {
	middle := len(changes) / 2
	if err := w.writeChanges(ctx, b, changes[:middle]); err != nil {
		return err
	}
	return w.writeChanges(ctx, b, changes[middle:])
}

// recordCommit reports a committed transaction to the sizer, the wait list and the batch.
func (w *writer) recordCommit(b *pendingBatch, tx txResult) {
	// Time spent waiting for a lock doesn't show how large a transaction should be. Only the first change is allowed to
	// wait for one, for up to FirstLockTimeout.
	mayBeLockWait := tx.limits.FirstLockTimeout > 0 && len(tx.changes) == 1
	if !mayBeLockWait {
		w.sizer.AdjustAfterCommit(tx.changes, tx.took, tx.syncedFor)
	}
	w.turn.record(b, tx)
	w.waiting.RecordCommitted(tx.changes, time.Now())
	b.RecordCommitted(tx.changes)
	b.proxyRetries = 0

	// A mapping that only updates may drop the entries whose row doesn't exist. Count those now, because they are
	// final even if a later transaction of the batch fails.
	for i := range tx.changes {
		change := &tx.changes[i]
		if change.LacksRow() && change.Route.DropsWithoutRow {
			w.dropped[change.Route]++
		}
	}
}

// deferPaused sets aside the marks of paused mappings, and returns the other changes. Entries that are already
// consumed are written despite a pause, unless their table rejects every row.
func (w *writer) deferPaused(b *batch.Batch, changes []batch.Change) []batch.Change {
	if len(w.pauser.paused) == 0 {
		return changes
	}
	var rest []batch.Change
	for i := range changes {
		change := &changes[i]
		mapping := change.Route.Name
		if !change.IsConsumed() && w.pauser.paused[mapping] {
			b.DeferMark(w.job.Keys.Held(mapping), change.Mark)
			continue
		}
		tableRejectsAllRows := w.broken[mapping]
		if change.IsConsumed() && tableRejectsAllRows {
			// Park the entry until the mapping resumes, so that it doesn't block later staged batches. It stays
			// in the result, because the transaction has to store it in lockkeeper_parked.
			change.AwaitMapping()
		}
		rest = append(rest, *change)
	}
	return rest
}
