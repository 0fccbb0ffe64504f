package take

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// A TakenBatch holds the consumer's bookkeeping for one batch, from Fill until Ack. The changes
// themselves are in the batch.Batch.
type TakenBatch struct {
	HasWork    bool             // the consumer made progress or has more to do
	HasBacklog bool             // it had no room for all entries that it could have consumed
	HasSynced  bool             // the consumer reloaded its state for this batch (synchronize.go)
	Items      int              // how many of the batch's last changes are consumed entries
	Requests   []ledger.Request // the retries and drops of parked entries that the batch carries out
	Retries    retry.Plan       // how Ack must update the retry queue
	Parks      []batch.Parking  // the entries that the batch parked; waiting for a locked row, say, doesn't count
	Faults     map[string]error // mappings to pause, with the reasons
	Reports    []batch.Parking  // Redis keys that can't be consumed
	Resolved   []string         // previously reported keys that can now be consumed

	bytes         int                     // the size of the staged entries
	stagedBatches map[int]ledger.StagedID // the newest staged batch in each hash slot
	finished      []*Task                 // the tasks that Ack completes
}

// A batchBuilder is a batch that the consumer is filling.
type batchBuilder struct {
	*batch.Batch
	taken    *TakenBatch
	sweeping bool // a sweep is in progress

	// A mapping's table is checked before its entries are consumed. unready has the mappings for which that timed out.
	// They are skipped for the rest of the batch, so that no entry overtakes an older one.
	unready map[string]bool
}

func newBatchBuilder(to *batch.Batch, taken *TakenBatch) *batchBuilder {
	taken.stagedBatches = make(map[int]ledger.StagedID)
	taken.Faults = make(map[string]error)
	return &batchBuilder{Batch: to, taken: taken, unready: make(map[string]bool)}
}

func (b *batchBuilder) isFull() bool {
	const maxStagedBytes = batch.MaxBytes / 4 // consumed entries get a quarter of the batch's memory limit
	return b.taken.Items >= b.Size || b.taken.bytes >= maxStagedBytes
}

func (b *batchBuilder) lastChanges(n int) []batch.Change { return b.Changes[len(b.Changes)-n:] }

// Fill adds consumed entries to a batch. It uses the first of these sources that has any: leftover staged
// batches, parked entries that are due for a retry, and new entries.
func (c *Consumer) Fill(ctx context.Context, to *batch.Batch, taken *TakenBatch) error {
	b := newBatchBuilder(to, taken)
	c.applyControl(b.Control)
	c.submitDirtyKeys(b)
	c.probeStagingLogs(ctx) // notices outside changes, such as a late request from an earlier worker

	// addEntries may add some entries before it fails, so the batch is finished either way.
	defer c.finishFill(b)
	if err := c.addEntries(ctx, b); err != nil {
		c.logs.markOutOfSync()
		return err
	}
	return nil
}

// applyControl updates the consumer from the job's shared state, which the worker has read from Redis.
func (c *Consumer) applyControl(control ledger.Control) {
	for mapping := range control.Pauses() {
		c.markPaused(mapping)
	}

	// Entry IDs must be unique within the job. Counting up from the Redis time keeps them above those of
	// earlier workers.
	c.lastID = max(c.lastID, control.ReadAt().UnixMicro())
}

// addEntries tries Fill's three sources in order.
func (c *Consumer) addEntries(ctx context.Context, b *batchBuilder) error {
	// 1. Leftovers, which synchronize finds and adds.
	if c.needsSync(b.Control) {
		if c.inFlight > 0 {
			// An earlier batch is about to move the checkpoints, so ask for another Fill instead.
			b.taken.HasWork = true
			return nil
		}
		if err := c.synchronize(ctx, b); err != nil {
			return err
		}
	}

	// synchronize can return nil and leave the consumer out of sync, if the staging logs and checkpoints disagree.
	hasLeftovers := b.taken.Items > 0
	if !c.logs.isInSync || hasLeftovers {
		return nil
	}

	// 2. Parked entries.
	c.retries.BeginTurn(slices.ContainsFunc(c.tasks, c.isRunnable))
	if err := c.addRetries(ctx, b); err != nil {
		return err
	}
	handlesParkedEntries := len(b.taken.Requests) > 0 || b.sweeping
	if handlesParkedEntries {
		return nil
	}

	// 3. New entries.
	return c.runTasks(ctx, b)
}

// needsSync reports whether the consumer must reload its state. An operator's new request to retry or drop
// parked entries is one reason, because requests are read as part of synchronizing.
func (c *Consumer) needsSync(control ledger.Control) bool {
	hasNewRequests := c.lastRequest != control.LastRequest()
	return !c.logs.isInSync || hasNewRequests || !time.Now().Before(c.nextSync)
}

// finishFill counts a batch with consumed entries as in flight. If the entries show that a new or edited mapping would
// lose values, it first marks them to be parked until that mapping resumes.
func (c *Consumer) finishFill(b *batchBuilder) {
	if b.taken.Items == 0 {
		return
	}
	c.parkIfMappingLosesValues(b.lastChanges(b.taken.Items))
	c.inFlight++
	b.taken.HasWork = true
	b.taken.HasBacklog = b.isFull() || b.sweeping || slices.ContainsFunc(c.tasks, c.isRunnable)
}
