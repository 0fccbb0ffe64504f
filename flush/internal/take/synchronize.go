package take

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Synchronizing rebuilds the consumer's state when it starts, after a failure, and periodically:
//
//  1. Read the checkpoints from the database, and the staging logs from Redis.
//  2. Stop if they contradict each other (mismatches.go).
//  3. Reload the parked entries (listing_sync.go).
//  4. Add the staged entries that aren't written yet to the batch (leftovers.go).

// synchronize reloads the consumer's state from the database and Redis, and adds leftover staged batches to b. If the
// two mismatch, the consumer stays out of sync and may halt. No other batch with consumed entries may be in flight.
func (c *Consumer) synchronize(ctx context.Context, b *batchBuilder) error {
	generation := b.Control.Generation()
	if c.halt.isRecentlyConfirmed(generation) { // the job is halted, and it is too early to check again
		return nil
	}
	c.logs.markOutOfSync()
	slots, logs, err := c.reloadOpenStagingLogs(ctx)
	if err != nil {
		return err
	}
	if mismatches, repairs := c.findMismatches(slots, logs, generation); len(mismatches) > 0 {
		return c.handleUnlessEmptied(ctx, b, repairs[0].Slot)
	}

	// Redis and the database agree, so clear the records of earlier incidents.
	gapErr := c.job.Ledger.RecordGap(ctx, b.Control, nil) // a gap is the stored record of a mismatch
	failoverErr := c.job.Ledger.EndFailover(ctx, b.Control)
	if err := errors.Join(gapErr, failoverErr); err != nil {
		return err
	}
	c.halt.end()

	b.taken.HasSynced = true
	hasParked, err := c.syncParked(ctx, b)
	if err != nil {
		return err
	}
	c.logs.adopt(slots, logs)
	if err := c.addLeftovers(ctx, b, slots, logs); err != nil {
		return err
	}

	// Record whether staged or parked entries may exist. A later worker then runs a consumer for them, even if its config
	// has no take mappings.
	mayHaveEntries := hasParked || b.taken.Items > 0 || c.job.Routes.Takes()
	if mayHaveEntries != b.Control.HasTaken() {
		if err := c.job.Ledger.RecordTaking(ctx, mayHaveEntries); err != nil {
			return err
		}
	}
	c.logs.isInSync = true
	c.logs.probedAt = time.Now()
	return nil
}

// reloadOpenStagingLogs reads the checkpoints, and then the staging logs that may have staged batches.
func (c *Consumer) reloadOpenStagingLogs(ctx context.Context) (slots []int, logs []ledger.StagingLog, err error) {
	if err := c.reloadCheckpoints(ctx); err != nil {
		return nil, nil, err
	}
	if err := c.scanAllSlotsOnce(ctx); err != nil {
		return nil, nil, err
	}
	return c.confirmOpenLogs(ctx)
}

// reloadCheckpoints replaces the checkpoints with those of the database, and opens the slots where they differ.
func (c *Consumer) reloadCheckpoints(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	stored, err := c.db.ReadPositions(ctx, c.job.Name)
	if err != nil {
		return err
	}
	before := c.logs.checkpoints
	c.logs.open[source.OwnSlot] = true
	c.logs.checkpoints = make(map[int]batch.StagingOffset, len(stored))
	for slot, text := range stored {
		c.logs.checkpoints[slot] = batch.ParseStagingOffset(text)
	}
	for slot, expected := range before {
		if c.logs.checkpoints[slot] != expected {
			c.logs.open[slot] = true
		}
	}
	return nil
}

// scanAllSlotsOnce opens the slots in which earlier workers may have left staged batches.
func (c *Consumer) scanAllSlotsOnce(ctx context.Context) error {
	if c.logs.hasSeenAll {
		return nil
	}
	c.logs.newest = make(map[int]ledger.StagedID, len(c.logs.checkpoints))
	for slot, checkpoint := range c.logs.checkpoints {
		c.logs.newest[slot] = checkpoint.StagedID
		if checkpoint.Left > 0 { // that staged batch is only partly written
			c.logs.open[slot] = true
		}
	}
	if err := c.openAllChangedSlots(ctx); err != nil {
		return err
	}
	c.logs.hasSeenAll = true
	return nil
}

// confirmOpenLogs drops the fully written batches of the open slots. It returns their staging logs once the remaining
// batches are replicated, so that a failover can't lose them.
func (c *Consumer) confirmOpenLogs(ctx context.Context) (slots []int, logs []ledger.StagingLog, err error) {
	slots = slices.SortedFunc(maps.Keys(c.logs.open), compareSpread) // interleaves the primaries, so they work in parallel
	written := make([]ledger.StagedRef, len(slots))
	for i, slot := range slots {
		written[i].Slot = slot
		if checkpoint := c.logs.checkpoints[slot]; checkpoint.Left == 0 { // otherwise the ID stays empty, which drops nothing
			written[i].ID = checkpoint.StagedID
		}
	}
	logs, err = c.job.Ledger.ConfirmStagingLogs(ctx, written)
	if err != nil {
		return nil, nil, err
	}
	return slots, logs, nil
}
