package take

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// Ack drops the staged batches of a written batch, and completes its requests and tasks. broken has the
// mappings whose tables reject every row.
func (c *Consumer) Ack(ctx context.Context, taken *TakenBatch, broken map[string]bool) error {
	// Publish the parked and waiting entries before dropping their staged batches, so that operators never
	// lose sight of them.
	if err := c.updateListing(ctx, taken); err != nil {
		return err
	}
	c.finishRetries(taken)
	if err := c.publishCount(ctx); err != nil {
		return err
	}

	if err := c.dropStaged(ctx, taken.stagedBatches); err != nil {
		return err
	}
	if err := c.job.Ledger.RemoveRequests(ctx, taken.Requests); err != nil {
		return err
	}

	for mapping := range broken {
		c.markPaused(mapping)
	}
	for _, task := range taken.finished {
		c.tasks = slices.DeleteFunc(c.tasks, func(other *Task) bool { return other == task })
		close(task.Done)
	}
	if taken.Items > 0 {
		c.inFlight--
	}
	return nil
}

// KeepStaged makes Ack leave the staged batches in Redis. The next synchronization drops them.
func (taken *TakenBatch) KeepStaged() { taken.stagedBatches = nil }

// dropStaged drops each hash slot's staged batches up to the written one, and closes the slots that have none
// left.
func (c *Consumer) dropStaged(ctx context.Context, written map[int]ledger.StagedID) error {
	slots := interleavedSlots(written)
	refs := lists.Map(slots, func(slot int) ledger.StagedRef { return ledger.StagedRef{Slot: slot, ID: written[slot]} })
	logs, err := c.job.Ledger.DropStaged(ctx, refs)
	if err != nil {
		return err
	}

	for i, slot := range slots {
		if c.logs.isDrained(slot, logs[i]) {
			delete(c.logs.open, slot)
		}
	}
	return nil
}
