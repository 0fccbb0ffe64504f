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
func (s *Session) handleFailure(ctx context.Context, b *pendingBatch, tx txResult) error {
	switch class := s.classifyError(ctx, tx.changes, tx.err); class {
	case dialect.BadSchema:
		return s.handleSchemaError(ctx, b, tx)
	case dialect.BadReference:
		return s.handleMissingParents(ctx, b, tx)
	case dialect.BadRow, dialect.Unclear:
		return s.isolateRejected(ctx, b, tx, class)
	default:
		return tx.err
	}
}

// classifyError classifies a transaction error. If the error seems to concern the whole table (BadSchema) or has no
// known cause (Unclear), it looks for a value that is invalid for its column, and returns BadRow if there is one.
func (s *Session) classifyError(ctx context.Context, changes []batch.Change, txErr error) dialect.Class {
	class := s.sink.Class(txErr)
	if class != dialect.BadSchema && class != dialect.Unclear {
		return class
	}
	failure := s.sink.AsTableError(txErr)
	if failure == nil || s.sink.SQL == nil {
		// The values can't be checked, because the error names no mapping or the job has a custom sink.
		return class
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	if s.sink.SQL.HasBadValue(ctx, changes, failure.Table) {
		return dialect.BadRow
	}
	return class
}

// handleSchemaError pauses the mapping whose table rejects every row, and repeats the write, which then sets that
// mapping's changes aside.
func (s *Session) handleSchemaError(ctx context.Context, b *pendingBatch, tx txResult) error {
	failure := s.sink.AsTableError(tx.err)
	if failure == nil {
		return tx.err
	}
	mapping := failure.Table
	s.broken[mapping] = true
	if err := s.pauser.pauseTemporarily(ctx, mapping, failure.Err.Error()); err != nil {
		return err
	}
	return s.writeChanges(ctx, b, tx.changes)
}

// isolateRejected postpones or parks the change that made a transaction fail. The changes are split until one fails
// on its own.
func (s *Session) isolateRejected(ctx context.Context, b *pendingBatch, tx txResult, class dialect.Class) error {
	if len(tx.changes) > 1 {
		return s.writeInParts(ctx, b, tx)
	}

	change := &tx.changes[0]
	if !change.IsForTable() {
		// The change was only being parked or dropped, so its table can't have rejected it.
		return tx.err
	}
	if class == dialect.Unclear {
		// The change isn't at fault if a transaction fails even without it.
		if err := s.runEmptyTransaction(ctx); err != nil {
			return tx.err
		}
	}
	if s.tryWaitForDependency(change, class, tx.err) {
		return s.writeLater(ctx, b, change)
	}

	if s.mayGetMissingRow(ctx, b, change, class, tx.err) {
		if needsTx := s.waiting.PostponeForParent(b.Batch, &b.taken.Retries, change); !needsTx {
			return nil
		}
		return s.writeChanges(ctx, b, tx.changes)
	}

	rejected := s.explainRejection(ctx, change, class, tx.err)
	if change.IsConsumed() {
		flagForParking(change, rejected)
		return s.writeChanges(ctx, b, []batch.Change{*change})
	}
	return s.retryOrParkDirtyKey(ctx, b, change, rejected)
}

// writeInParts splits the changes of a rejected transaction around the one that its error points to, or else in halves,
// and writes the parts in order.
func (s *Session) writeInParts(ctx context.Context, b *pendingBatch, tx txResult) error {
	suspect, ok := s.findSuspect(tx)
	if !ok {
		return s.writeHalves(ctx, b, tx.changes)
	}

	if err := s.writeChanges(ctx, b, tx.changes[:suspect]); err != nil {
		return err
	}
	if err := s.writeChanges(ctx, b, tx.changes[suspect:suspect+1]); err != nil {
		return err
	}
	rest := tx.changes[suspect+1:]
	if suspect < len(tx.changes)/4 {
		// Otherwise, a long run of rejected changes would resend nearly the whole batch for each of them.
		return s.writeHalves(ctx, b, rest)
	}
	return s.writeChanges(ctx, b, rest)
}

func (s *Session) findSuspect(tx txResult) (index int, ok bool) {
	if s.sink.SQL == nil {
		return 0, false
	}
	mapping := ""
	if failure := s.sink.AsTableError(tx.err); failure != nil {
		mapping = failure.Table
	}
	return s.sink.SQL.FindSuspect(tx.changes, mapping, tx.err)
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
func (s *Session) retryOrParkDirtyKey(
	ctx context.Context, b *pendingBatch, change *batch.Change, rejected rejection,
) error {
	parking := rejected.parkingFor(change)
	if rejected.mayBeTemporary() {
		hasAttemptsLeft := s.waiting.CountRejection(change, time.Now())
		if hasAttemptsLeft {
			b.DeferChange(change)
			return nil
		}
	}
	return s.parkDirtyKey(ctx, b, &parking)
}

// parkDirtyKey makes the batch's acknowledgment park a dirty key or one of its entries. It may pause the mapping.
func (s *Session) parkDirtyKey(ctx context.Context, b *pendingBatch, parking *batch.Parking) error {
	b.Parks = append(b.Parks, *parking)
	return s.parkLimiter.countAndEnforce(ctx, parking)
}
