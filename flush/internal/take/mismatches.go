package take

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A staging log holds the ID of the last dropped batch, followed by the batches that are still staged. The
// slot's checkpoint names the last written batch. If the log doesn't contain it, they mismatch: Redis or the
// database was restored from an older snapshot.
//
// A mismatch is resolved in one of two ways:
//
//   - The consumer halts until an operator accepts the loss. The operator's decision starts a new generation. Every
//     batch ID includes its generation, so older mismatches can then be ignored.
//   - The MismatchHandler accepts the loss itself. The generation stays, and the consumer repairs the checkpoints.
//
// Two independent halts appear in this file:
//
//   - The consumer's halt stops the take mappings after a mismatch. It is in c.halt, and Redis records it as a gap.
//   - The job's halt stops all mappings after Redis has lost data. ledger.Control describes it with IsHalted,
//     HaltedSince and IsRolledBack (Redis has older data, as opposed to none).

// A MismatchHandler decides whether mismatches between staging logs and checkpoints halt the consumer.
// If they don't, it has accepted and recorded the loss. The consumer's handler is its onMismatch field.
type MismatchHandler func(
	ctx context.Context, control ledger.Control, mismatches []flushstate.Mismatch,
) (isHalted bool, err error)

// A slotMismatch is a hash slot whose staging log doesn't contain its checkpoint.
type slotMismatch struct {
	slot        int
	checkpoint  batch.StagingOffset // how far the database says that the slot is written
	lastDropped ledger.StagedID     // how far Redis says so
}

func (m slotMismatch) describe() flushstate.Mismatch {
	return flushstate.Mismatch{
		Written: string(m.checkpoint.BatchID()),
		Left:    m.checkpoint.Left, // the entries of that batch that aren't written yet
		Dropped: string(m.lastDropped),
	}
}

// findMismatches returns the mismatches that haven't been accepted.
func (c *Consumer) findMismatches(logs []slotLog, generation int64) []slotMismatch {
	var mismatches []slotMismatch
	for _, log := range logs {
		checkpoint := c.logs.checkpoints[log.slot]
		if _, inLog := checkpoint.Unwritten(log.ids); inLog {
			continue
		}

		// If both IDs predate the current generation, the loss was accepted after they were recorded.
		lastDropped := log.ids[0]
		if checkpoint.StagedID.Generation() < generation && lastDropped.Generation() < generation {
			continue
		}
		mismatches = append(mismatches, slotMismatch{
			slot:        log.slot,
			checkpoint:  checkpoint,
			lastDropped: lastDropped,
		})
	}
	return mismatches
}

// LookForMismatches examines a job that is halted because Redis was restored. The status can then say whether
// consumed entries have reappeared too, so that the operator only has to decide once.
func (c *Consumer) LookForMismatches(ctx context.Context, control ledger.Control) error {
	// Look once per halt, and not while a batch is about to move the checkpoints.
	if c.inFlight > 0 || c.halt.examinedJobHalt.Equal(control.HaltedSince()) {
		return nil
	}

	c.logs.markOutOfSync()
	if _, err := c.reloadOpenStagingLogs(ctx); err != nil {
		return err
	}
	if err := c.handleMismatches(ctx, control); err != nil {
		return err
	}
	c.halt.examinedJobHalt = control.HaltedSince()
	return nil
}

// handleMismatchInSlot handles a mismatch that was found while filling b. If the job's state or its checkpoints
// may have changed as a result, it sets HasWork to ask for another batch, which reads them again.
func (c *Consumer) handleMismatchInSlot(ctx context.Context, b *batchBuilder, slot int) error {
	stateChanged, err := c.haltJobIfSlotIsLost(ctx, b.Control, slot)
	if err != nil {
		return err
	}
	if stateChanged {
		b.taken.HasWork = true
		return nil
	}

	if err := c.handleMismatches(ctx, b.Control); err != nil {
		return err
	}
	if !c.halt.isActive {
		b.taken.HasWork = true
	}
	return nil
}

// haltJobIfSlotIsLost handles a cause of mismatches other than a restore: on Redis Cluster, the slot's primary
// may have lost all its data, which a missing canary key reveals. It reports whether the job is now halted or
// in a new generation.
func (c *Consumer) haltJobIfSlotIsLost(ctx context.Context, control ledger.Control, slot int) (bool, error) {
	if slot == source.OwnSlot || !control.HasCanaries() {
		return false, nil
	}
	after, err := c.job.Ledger.HaltIfSlotIsLost(ctx, control, []uint16{uint16(slot)}, c.job.Routes.OnlyTake())
	if err != nil {
		return false, err
	}
	return after.IsHalted() || after.Generation() != control.Generation(), nil
}

// handleMismatches collects the mismatches of all hash slots, so that onMismatch decides only once per
// incident whether to halt the consumer.
func (c *Consumer) handleMismatches(ctx context.Context, control ledger.Control) error {
	// There is nothing to decide if the consumer is already halted, and Redis still has the record of that.
	generation := control.Generation()
	if c.halt.isActiveIn(generation) && control.HasGap() {
		c.halt.postponeRecheck()
		return nil
	}

	logs, err := readAllStagingLogs(ctx, c.job, c.logs.checkpoints)
	if err != nil {
		return err
	}
	mismatches := c.findMismatches(logs, generation)
	if len(mismatches) == 0 {
		return nil
	}
	return c.haltOrRepair(ctx, control, mismatches)
}

// haltOrRepair asks onMismatch for its decision, and carries it out.
func (c *Consumer) haltOrRepair(ctx context.Context, control ledger.Control, mismatches []slotMismatch) error {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()

	// A worker that has been replaced also sees mismatches, because its successor advances the logs. That
	// isn't data loss.
	if err := c.verifyClaim(ctx); err != nil {
		return err
	}

	halted, err := c.onMismatch(ctx, control, lists.Map(mismatches, slotMismatch.describe))
	if err != nil {
		return err
	}
	if halted {
		c.halt.begin(control.Generation())
		return nil
	}

	// The handler has accepted the loss, so the consumer may continue.
	c.halt.end()

	// While the job is halted because Redis has older data, an operator can still bring back the newer Redis.
	// That one matches the current checkpoints, so keep them.
	if control.IsRolledBack() {
		return nil
	}
	return c.repairCheckpoints(ctx, mismatches)
}

// verifyClaim returns sqlfence.ErrFenced if another worker has claimed the job.
func (c *Consumer) verifyClaim(ctx context.Context) error {
	claim, err := c.db.Current(ctx, c.job.Name)
	if err != nil {
		return err
	}
	if claim.Epoch != c.epoch {
		return fmt.Errorf("%w: the database has epoch %d, but this worker has epoch %d",
			sqlfence.ErrFenced, claim.Epoch, c.epoch)
	}
	return nil
}

// repairCheckpoints moves the checkpoints to match the staging logs. It doesn't start a new generation,
// because that would hide a second loss until the next batch is written.
func (c *Consumer) repairCheckpoints(ctx context.Context, mismatches []slotMismatch) error {
	moves := make([]dialect.Move, len(mismatches))
	for i, m := range mismatches {
		c.logs.open[m.slot] = true
		moves[i] = dialect.Move{Slot: m.slot, From: m.checkpoint.String(), To: string(m.lastDropped)}
	}
	return c.db.MovePositions(ctx, c.job.Name, moves)
}
