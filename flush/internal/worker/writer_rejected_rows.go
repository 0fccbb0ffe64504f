package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// handleFailure handles a transaction error that the changes or their table may have caused.
func (w *writer) handleFailure(ctx context.Context, b *pendingBatch, tx txResult) error {
	switch class := w.classifyError(ctx, tx.changes, tx.err); class {
	case dialect.BadSchema:
		return w.handleSchemaError(ctx, b, tx)
	case dialect.BadReference:
		return w.handleMissingParents(ctx, b, tx)
	case dialect.BadRow, dialect.Unclear:
		return w.isolateRejected(ctx, b, tx, class)
	default:
		return tx.err
	}
}

// classifyError classifies a transaction error. If the error seems to concern the whole table (BadSchema) or has no
// known cause (Unclear), it looks for a value that is invalid for its column, and returns BadRow if there is one.
func (w *writer) classifyError(ctx context.Context, changes []batch.Change, txErr error) dialect.Class {
	class := w.sink.Class(txErr)
	if class != dialect.BadSchema && class != dialect.Unclear {
		return class
	}
	failure := w.sink.AsTableError(txErr)
	if failure == nil || w.sink.SQL == nil {
		// The values can't be checked, because the error names no mapping or the job has a custom sink.
		return class
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	if w.sink.SQL.HasBadValue(ctx, changes, failure.Table) {
		return dialect.BadRow
	}
	return class
}

// handleSchemaError pauses the mapping whose table rejects every row, and repeats the write, which then sets that
// mapping's changes aside.
func (w *writer) handleSchemaError(ctx context.Context, b *pendingBatch, tx txResult) error {
	failure := w.sink.AsTableError(tx.err)
	if failure == nil {
		return tx.err
	}
	mapping := failure.Table
	w.broken[mapping] = true
	if err := w.pauser.pauseTemporarily(ctx, mapping, failure.Err.Error()); err != nil {
		return err
	}
	return w.writeChanges(ctx, b, tx.changes)
}

// isolateRejected postpones or parks the change that made a transaction fail. The changes are split until one fails
// on its own.
func (w *writer) isolateRejected(ctx context.Context, b *pendingBatch, tx txResult, class dialect.Class) error {
	if len(tx.changes) > 1 {
		return w.writeInParts(ctx, b, tx)
	}

	change := &tx.changes[0]
	if !change.IsForTable() {
		// The change was only being parked or dropped, so its table can't have rejected it.
		return tx.err
	}
	if class == dialect.Unclear {
		// The change isn't at fault if a transaction fails even without it.
		if err := w.runEmptyTransaction(ctx); err != nil {
			return tx.err
		}
	}
	if w.tryWaitForDependency(change, class, tx.err) {
		return w.writeLater(ctx, b, change)
	}

	if w.mayGetMissingRow(ctx, b, change, class, tx.err) {
		if needsTx := w.waiting.PostponeForParent(b.Batch, &b.taken.Retries, change); !needsTx {
			return nil
		}
		return w.writeChanges(ctx, b, tx.changes)
	}

	rejected := w.explainRejection(ctx, change, class, tx.err)
	if change.IsConsumed() {
		flagForParking(change, rejected)
		return w.writeChanges(ctx, b, []batch.Change{*change})
	}
	return w.retryOrParkDirtyKey(ctx, b, change, rejected)
}

// writeInParts splits the changes of a rejected transaction around the one that its error points to, or else in halves,
// and writes the parts in order.
func (w *writer) writeInParts(ctx context.Context, b *pendingBatch, tx txResult) error {
	suspect, ok := w.findSuspect(tx)
	if !ok {
		return w.writeHalves(ctx, b, tx.changes)
	}

	if err := w.writeChanges(ctx, b, tx.changes[:suspect]); err != nil {
		return err
	}
	if err := w.writeChanges(ctx, b, tx.changes[suspect:suspect+1]); err != nil {
		return err
	}
	rest := tx.changes[suspect+1:]
	if suspect < len(tx.changes)/4 {
		// Otherwise, a long run of rejected changes would resend nearly the whole batch for each of them.
		return w.writeHalves(ctx, b, rest)
	}
	return w.writeChanges(ctx, b, rest)
}

func (w *writer) findSuspect(tx txResult) (index int, ok bool) {
	if w.sink.SQL == nil {
		return 0, false
	}
	mapping := ""
	if failure := w.sink.AsTableError(tx.err); failure != nil {
		mapping = failure.Table
	}
	return w.sink.SQL.FindSuspect(tx.changes, mapping, tx.err)
}

// flagForParking makes the next transaction with this consumed entry store it in lockkeeper_parked.
func flagForParking(change *batch.Change, rejected rejection) {
	parking := rejected.parkingFor(change)
	change.Taken.Cause = &parking.Cause
	if rejected.mayBeTemporary() {
		// The parked entry is retried automatically, provided that its mapping can write entries in any order.
		retry.AllowWhileParked(change)
	}
}

// retryOrParkDirtyKey leaves a dirty key's rejected change for a later batch if a retry may help, or else parks it.
func (w *writer) retryOrParkDirtyKey(
	ctx context.Context, b *pendingBatch, change *batch.Change, rejected rejection,
) error {
	parking := rejected.parkingFor(change)
	if rejected.mayBeTemporary() {
		hasAttemptsLeft := w.waiting.CountRejection(change, time.Now())
		if hasAttemptsLeft {
			b.DeferChange(change)
			return nil
		}
	}
	return w.parkDirtyKey(ctx, b, &parking)
}

// parkDirtyKey makes the batch's acknowledgment park a dirty key or one of its entries. It may pause the mapping.
func (w *writer) parkDirtyKey(ctx context.Context, b *pendingBatch, parking *batch.Parking) error {
	b.Parks = append(b.Parks, *parking)
	return w.parkLimiter.countAndEnforce(ctx, parking)
}
