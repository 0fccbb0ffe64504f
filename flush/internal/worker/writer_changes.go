package worker

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// A part is a run of changes that has yet to be written.
type part struct {
	changes  []batch.Change
	isSingly bool // each change gets its own transaction, until their table appears to be locked
}

// writeChanges writes changes in order, in as many transactions as it takes.
//
// It keeps a stack of parts. If a transaction fails, its changes return to the stack in other parts (failure.go): split
// in two, for example, or with a new fate for the change that was at fault.
func (w *writer) writeChanges(ctx context.Context, b *pendingBatch, changes []batch.Change) error {
	stack := []part{{changes: changes}}
	for len(stack) > 0 {
		top := len(stack) - 1
		next, err := w.writePart(ctx, b, stack[top])
		if err != nil {
			return err
		}
		slices.Reverse(next)
		stack = append(stack[:top], next...)
	}
	return nil
}

// writePart runs at most one transaction, for as much of p as the sizer allows. It returns what is left to write.
func (w *writer) writePart(ctx context.Context, b *pendingBatch, p part) (next []part, err error) {
	if len(p.changes) == 0 {
		return nil, nil
	}
	if p.isSingly && !w.waiting.IsTableLocked(p.changes[0].Route, time.Now()) {
		return []part{{changes: p.changes[:1]}, {changes: p.changes[1:], isSingly: true}}, nil
	}

	fitting := len(p.changes)
	if !b.ignoresSizer {
		fitting = w.sizer.CountFitting(p.changes)
	}
	rest := p.changes[fitting:]
	b.parkRejectedNulls(p.changes[:fitting])

	// Leave out the changes that must wait, except those that the transaction has to store in lockkeeper_parked.
	changes := w.admitUnpaused(b.Batch, p.changes[:fitting])
	changes = w.waiting.Admit(b.Batch, &b.taken.Retries, changes, time.Now())
	if len(changes) == 0 {
		return []part{{changes: rest}}, nil
	}

	attempt := batch.NewAttempt(changes, w.spareResults)
	w.spareResults = nil
	w.txNumber++
	tx := w.runTransaction(ctx, transaction{
		Attempt:   attempt,
		limits:    w.limitsFor(b, changes),
		position:  b.position,
		isPartial: len(rest) > 0,
	})
	if tx.err == nil {
		w.recordCommit(b, tx)
		w.warnOfUndecidedPolicies()
		return []part{{changes: rest}}, nil
	}

	failed := &failure{txResult: tx, writer: w, batch: b}
	next, err = failed.handle(ctx)
	if errors.Is(err, errNeedsAllRows) {
		b.ignoresSizer = true
		return []part{{changes: slices.Concat(changes, rest)}}, nil
	}
	return append(next, part{changes: rest}), err
}

// recordCommit reports a committed transaction to the sizer, the wait list and the batch.
func (w *writer) recordCommit(b *pendingBatch, tx txResult) {
	// Time spent waiting for a lock doesn't show how large a transaction should be. Only the first change is allowed to
	// wait for one, for up to FirstLockTimeout.
	mayBeLockWait := tx.limits.FirstLockTimeout > 0 && len(tx.Results) == 1
	if !mayBeLockWait {
		w.sizer.AdjustAfterCommit(tx.Results, tx.took, tx.syncedFor)
	}
	w.turn.record(b, tx)
	w.waiting.RecordCommitted(tx.Results, time.Now())
	b.RecordCommitted(tx.Results)
	b.proxyRetries = 0

	// A mapping that only updates may drop the entries whose row doesn't exist. Count those now, because they are
	// final even if a later transaction of the batch fails.
	for i := range tx.Results {
		change := &tx.Results[i]
		if change.LacksRow() && change.Route.DropsWithoutRow {
			w.dropped[change.Route]++
		}
	}
}

// admitUnpaused makes the changes of paused mappings wait, and returns those that still need a transaction.
//
// Entries that are already consumed are written despite a pause, unless their table rejects every row. They then wait
// in lockkeeper_parked, so that they don't block later staged batches.
func (w *writer) admitUnpaused(b *batch.Batch, changes []batch.Change) []batch.Change {
	if len(w.pauser.paused) == 0 {
		return changes
	}
	var forTx []batch.Change
	for _, change := range changes {
		mapping := change.Route.Name
		isPausedKey := !change.IsConsumed() && w.pauser.paused[mapping]
		if isPausedKey || (change.IsConsumed() && w.broken[mapping]) {
			retry.Apply(&change, retry.MappingPaused, retry.Facts{})
		}
		if isPausedKey {
			b.MoveMark(w.job.Keys.Held(mapping), change.Mark)
			continue
		}
		forTx = append(forTx, change)
	}
	return forTx
}
