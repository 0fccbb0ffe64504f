package worker

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// If Redis has lost data, its values could overwrite correct rows. Filling a batch therefore ends in one of
// three ways: the batch is ready to write, the job is halted (stopErr), or a check has to decide first
// (needsCheck).

// fillIfSafe fills b with changes. It sets b.stopErr if the job is halted, and b.needsCheck if a check must run
// first.
//
// Values are valid only if Redis had the job's data both before and after they were read. fillIfSafe makes the
// first test, and advancePosition the second.
func (rd *reader) fillIfSafe(ctx context.Context, b *pendingBatch, isCheckDue checkPolicy) error {
	var noSlots []uint16 // the hash slots of b's keys are tested after the read
	control, err := rd.guard.HaltOnLoss(ctx, b.Control, noSlots)
	if err != nil {
		return rd.stopIfHalted(ctx, b, control, err)
	}
	if isCheckDue(control) {
		b.requestCheck(control)
		return nil
	}
	if err := rd.fill(ctx, b, control); err != nil {
		return rd.stopIfHalted(ctx, b, control, err)
	}
	return nil
}

// fill adds the changes of dirty keys to b, and then those of consumed entries.
func (rd *reader) fill(ctx context.Context, b *pendingBatch, control ledger.Control) error {
	if err := rd.readDirtyKeys(ctx, b, control); err != nil {
		return err
	}
	if b.needsCheck || rd.consumer == nil {
		return nil
	}

	// The consumer needs the control hash that HaltOnLoss returned. If the job is configured to accept an emptied
	// Redis, HaltOnLoss may have just done so, and that affects the IDs of staged batches.
	b.Control = control
	return rd.consumer.Fill(ctx, b.Batch, &b.taken)
}

// stopIfHalted stores err in b.stopErr if it matches guard.ErrPaused, which the guard returns while the job is halted
// or a load is repopulating Redis. It returns any other error.
func (rd *reader) stopIfHalted(ctx context.Context, b *pendingBatch, control ledger.Control, err error) error {
	if !errors.Is(err, guard.ErrPaused) {
		return err
	}
	b.stopErr = err
	if rd.consumer != nil && control.IsRolledBack() {
		// Redis was restored from an older snapshot, so find out whether consumed entries have reappeared. The
		// error is ignored because only the status needs the answer, and the next pass retries.
		_ = rd.consumer.LookForMismatches(ctx, control)
	}
	return nil
}

// readDirtyKeys reads the values of b's marks and converts them to changes. Without marks, it only probes for
// data loss.
func (rd *reader) readDirtyKeys(ctx context.Context, b *pendingBatch, control ledger.Control) error {
	if len(b.Marks) == 0 {
		// On Redis Cluster, each hash slot has a canary key. Reading a few lets an idle job notice an emptied primary.
		return rd.guard.ProbeCanaries(ctx, control)
	}
	if err := batch.Fill(ctx, rd.job, b.Batch); err != nil {
		return err
	}
	return rd.advancePosition(ctx, b)
}

// advancePosition sets b.position, and confirms that Redis lost no data while b was read.
//
// The position is a timestamp that the worker advances in Redis and commits with the rows. If Redis has an older one
// than the session last saw, it is behind: it has lost writes. advancePosition then sets b.needsCheck.
func (rd *reader) advancePosition(ctx context.Context, b *pendingBatch) error {
	mayDeleteSurplusRows := len(b.Contents) > 0
	if len(b.Changes) == 0 && !mayDeleteSurplusRows {
		// With no rows to write or delete, there is no position to commit.
		_, err := rd.guard.HaltOnLossOfKeys(ctx, b.Keys())
		return err
	}

	// On Redis Cluster, a hash slot is remote if it isn't that of the control hash. Such a slot can lose data while
	// the control hash survives, so it needs its own test.
	slots := rd.job.Redis.RemoteSlots(b.Keys())
	position, control, err := rd.tracker.Advance(ctx, b.Control, slots)
	if errors.Is(err, ledger.ErrBehind) {
		return rd.handleRedisBehind(ctx, b, slots)
	}
	if err != nil {
		return err
	}

	b.position = position
	_, err = rd.guard.HaltOnLoss(ctx, control, slots)
	return err
}

// handleRedisBehind halts the job if Redis is behind because it was emptied. Otherwise, it asks for a check.
func (rd *reader) handleRedisBehind(ctx context.Context, b *pendingBatch, slots []uint16) error {
	control, err := rd.job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	control, err = rd.guard.HaltOnLoss(ctx, control, slots)
	if err != nil {
		return err
	}
	b.requestCheck(control)
	return nil
}
