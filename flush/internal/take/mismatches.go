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

// A mismatch reveals that Redis or the database was restored from an older snapshot. Suppose that a hash slot has
// the staging log [B C]: batch B was written and dropped, and C is still staged.
//
//	Checkpoint  Meaning
//	end of A    mismatch: the database has lost B
//	end of B    in agreement: C is written next
//	end of D    mismatch: Redis has no record of D, and may hold its entries again
//
// A mismatch can halt the consumer (c.halt), which stops only the take mappings. That is independent of a halt of
// the whole job (Control.IsHalted), which follows data loss in Redis.
//
// When an operator accepts the loss, the job's generation number increases. Every batch ID includes its generation,
// so older mismatches can then be ignored.

// A MismatchHandler decides whether mismatches halt the consumer until an operator accepts the loss. If they don't,
// the handler has accepted and recorded the loss itself, and the consumer repairs the checkpoints.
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
func (c *Consumer) findMismatches(logs []ledger.SlotLog, generation int64) []slotMismatch {
	var mismatches []slotMismatch
	for _, log := range logs {
		checkpoint := c.logs.checkpoints[log.Slot]
		if _, inLog := checkpoint.Unwritten(log.IDs); inLog {
			continue
		}

		// If both IDs predate the current generation, the loss was accepted after they were recorded.
		lastDropped := log.IDs[0]
		if checkpoint.StagedID.Generation() < generation && lastDropped.Generation() < generation {
			continue
		}
		mismatches = append(mismatches, slotMismatch{
			slot:        log.Slot,
			checkpoint:  checkpoint,
			lastDropped: lastDropped,
		})
	}
	return mismatches
}

// LookForMismatches examines a job that is halted because Redis was restored. The status can then say whether
// consumed entries have reappeared too, so that the operator only has to decide once.
func (c *Consumer) LookForMismatches(ctx context.Context, control ledger.Control) error {
	if c.inFlight > 0 {
		return nil // a batch is about to move the checkpoints
	}
	if c.halt.examinedJobHalt.Equal(control.HaltedSince()) {
		return nil // once per halt is enough
	}

	c.logs.markOutOfSync()
	if _, err := c.reloadOpenStagingLogs(ctx); err != nil {
		return err
	}
	if err := c.handleRestore(ctx, control); err != nil {
		return err
	}
	c.halt.examinedJobHalt = control.HaltedSince()
	return nil
}

// handleMismatch responds to the cause of a mismatch in slot: an emptied cluster primary, or else a restore.
// If the control hash or the checkpoints may have changed, it sets HasWork so that another batch rereads them.
func (c *Consumer) handleMismatch(ctx context.Context, b *batchBuilder, slot int) error {
	controlChanged, err := c.haltJobIfSlotIsLost(ctx, b.Control, slot)
	if err != nil {
		return err
	}
	if controlChanged {
		b.taken.HasWork = true
		return nil
	}

	if err := c.handleRestore(ctx, b.Control); err != nil {
		return err
	}
	if !c.halt.isActive {
		b.taken.HasWork = true
	}
	return nil
}

// haltJobIfSlotIsLost uses a slot's canary key to check whether its Redis Cluster primary has lost all its data.
// It reports whether the job is now halted or in a new generation.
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

// handleRestore collects the mismatches of all hash slots, so that onMismatch decides only once per
// incident whether to halt the consumer.
func (c *Consumer) handleRestore(ctx context.Context, control ledger.Control) error {
	generation := control.Generation()
	isHaltStoredInRedis := control.HasGap()
	if c.halt.isActiveIn(generation) && isHaltStoredInRedis {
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

	// If the whole job is halted because Redis has older data, an operator may still bring back the newer data.
	// Keep the checkpoints, which match the newer data.
	if control.IsRolledBack() {
		return nil
	}
	return c.repairCheckpoints(ctx, mismatches)
}

// verifyClaim returns sqlfence.ErrFenced if another worker has claimed the job.
func (c *Consumer) verifyClaim(ctx context.Context) error {
	claim, err := c.db.ReadClaim(ctx, c.job.Name)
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
