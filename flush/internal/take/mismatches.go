package take

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A staging log holds the ID of the last dropped batch, followed by the batches that are still staged. The slot's
// checkpoint names the last written batch. If the log doesn't contain it, they mismatch: Redis or the database was
// restored from an older snapshot. Accepting such a loss starts a new generation, which is part of every batch ID.

// A MismatchHandler decides whether mismatches between staging logs and checkpoints halt the job.
type MismatchHandler func(ctx context.Context, c ledger.Control, mismatches []flushstate.Mismatch) (isHalted bool, err error)

// findMismatches returns the mismatches that haven't been accepted, and the checkpoint moves that would resolve them.
func (c *Consumer) findMismatches(slots []int, logs []ledger.StagingLog, generation int64) (mismatches []flushstate.Mismatch, repairs []dialect.Move) {
	for i, log := range logs {
		checkpoint := c.logs.checkpoints[slots[i]]
		lastDropped := log[0]
		_, inLog := checkpoint.Unwritten(log)
		// If both IDs predate the current generation, the loss was accepted after they were recorded.
		accepted := generation > max(checkpoint.StagedID.Generation(), lastDropped.Generation())
		if inLog || accepted {
			continue
		}
		mismatches = append(mismatches, flushstate.Mismatch{
			Written: string(checkpoint.BatchID()),
			Left:    checkpoint.Left, // the entries of that batch that aren't written yet
			Dropped: string(lastDropped),
		})
		repairs = append(repairs, dialect.Move{Slot: slots[i], From: checkpoint.String(), To: string(lastDropped)})
	}
	return mismatches, repairs
}

// LookForMismatches examines a job that is halted because Redis was restored. The status can then say whether consumed
// entries have reappeared too, so that the operator only has to decide once.
func (c *Consumer) LookForMismatches(ctx context.Context, control ledger.Control) error {
	if c.inFlight > 0 || c.halt.examined.Equal(control.HaltedSince()) { // once per halt, and only between batches
		return nil
	}
	c.logs.markOutOfSync()
	if _, _, err := c.reloadOpenStagingLogs(ctx); err != nil {
		return err
	}
	if err := c.handleMismatches(ctx, control); err != nil {
		return err
	}
	c.halt.examined = control.HaltedSince()
	return nil
}

// handleUnlessEmptied handles a mismatch that was found in a hash slot. On Redis Cluster, the slot's primary may have
// lost all its data, which is a different incident from a restore. A missing canary key reveals such a loss, so that is
// checked before calling handleMismatches.
func (c *Consumer) handleUnlessEmptied(ctx context.Context, b *batchBuilder, slot int) error {
	if slot != source.OwnSlot && b.Control.HasCanaries() {
		after, err := c.job.Ledger.HaltIfSlotIsLost(ctx, b.Control, []uint16{uint16(slot)}, c.job.Routes.OnlyTake())
		if err != nil {
			return err
		}
		if after.IsHalted() || after.Generation() != b.Control.Generation() {
			b.taken.HasWork = true // the next batch picks up the new state
			return nil
		}
	}
	if err := c.handleMismatches(ctx, b.Control); err != nil {
		return err
	}
	if !c.IsHalted() {
		b.taken.HasWork = true // the next batch picks up the new checkpoints
	}
	return nil
}

// handleMismatches collects the mismatches of all hash slots, so that onMismatch decides only once per incident
// whether to halt the job.
//
// If the job continues, it moves the checkpoints to match the staging logs. It doesn't start a new generation,
// because that would hide a second loss until the next batch is written.
func (c *Consumer) handleMismatches(ctx context.Context, control ledger.Control) error {
	isRecordedInRedis := control.RestoredAt() > 0
	isSameHalt := c.halt.appliesTo(control.Generation()) && isRecordedInRedis
	if isSameHalt {
		c.halt.confirm(control.Generation())
		return nil
	}
	slots, logs, err := readAllStagingLogs(ctx, c.job, c.logs.checkpoints)
	if err != nil {
		return err
	}
	mismatches, repairs := c.findMismatches(slots, logs, control.Generation())
	if len(mismatches) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	// A worker that has been replaced also sees mismatches, because its successor advances the logs. That isn't data loss.
	if err := c.verifyClaim(ctx); err != nil {
		return err
	}
	halted, err := c.onMismatch(ctx, control, mismatches)
	if err != nil {
		return err
	}
	if halted {
		c.halt.confirm(control.Generation())
		return nil
	}
	c.halt.end()
	if control.IsRolledBack() { // an operator may still bring back the newer Redis, which matches the current checkpoints
		return nil
	}
	for _, move := range repairs {
		c.logs.open[move.Slot] = true
	}
	return c.db.MovePositions(ctx, c.job.Name, repairs)
}

// verifyClaim returns sqlfence.ErrFenced if another worker has claimed the job.
func (c *Consumer) verifyClaim(ctx context.Context) error {
	claim, err := c.db.Current(ctx, c.job.Name)
	if err != nil {
		return err
	}
	if claim.Epoch != c.epoch {
		return fmt.Errorf("%w: the database has epoch %d, but this worker has epoch %d", sqlfence.ErrFenced, claim.Epoch, c.epoch)
	}
	return nil
}
