package take

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Staged batches after a slot's checkpoint are leftovers from a failed pass or an earlier worker, and are written before
// anything else. mismatches.go handles a staging log that doesn't contain its checkpoint.

// stagingLogs is the consumer's view of the staged batches. Its maps are keyed by hash slot.
type stagingLogs struct {
	isInSync    bool                        // checkpoints and newest are known to be accurate
	checkpoints map[int]batch.StagingOffset // as they will be once the in-flight batches are written
	newest      map[int]ledger.StagedID     // the last ID in each staging log
	open        map[int]bool                // the slots that may have staged batches
	hasSeenAll  bool                        // every slot has been read once in this epoch

	probedAt   time.Time // when the staging logs were last sampled or reloaded
	probedSlot uint16    // the slot after which the next sample starts

	haltedAt         time.Time // when a mismatch that halts the job was last seen; zero if there is none
	haltedGeneration int64
	examinedHalt     time.Time // the start of the last halt that LookForMismatches examined
}

// markOutOfSync stops consuming until synchronize has reloaded the checkpoints and staging logs.
func (l *stagingLogs) markOutOfSync() { l.isInSync = false }

func (l *stagingLogs) newestOf(slot int) ledger.StagedID {
	return cmp.Or(l.newest[slot], ledger.NoStagedBatch)
}

// probeStagingLogs periodically samples the staging logs, in case an earlier worker's request arrived late or Redis was
// restored. It ignores errors: an unresponsive server only matters to the requests that need it.
func (c *Consumer) probeStagingLogs(ctx context.Context) {
	if !c.logs.isInSync || time.Since(c.logs.probedAt) < job.ControlInterval {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, job.ControlInterval)
	defer cancel()
	slots, err := sampleSlots(ctx, c.job, c.logs.probedSlot)
	if err != nil {
		slots = []int{source.OwnSlot}
	}
	logs, _ := c.job.Ledger.ReadStagingLogs(ctx, slots)
	c.compareStagingLogs(slots, logs)
	c.logs.probedAt = time.Now()
	c.logs.probedSlot = uint16(max(0, slots[len(slots)-1])) // source.OwnSlot is negative
}

func (c *Consumer) compareAllStagingLogs(ctx context.Context) error {
	slots, logs, err := readAllStagingLogs(ctx, c.job, c.logs.checkpoints)
	if err != nil {
		return err
	}
	c.compareStagingLogs(slots, logs)
	return nil
}

// compareStagingLogs looks for staging logs that differ from what the consumer expects. It records their slots as
// open and marks the consumer as out of sync, so that synchronize reloads them.
func (c *Consumer) compareStagingLogs(slots []int, logs []ledger.StagingLog) {
	for i, log := range logs {
		slot := slots[i]
		hasUnexpectedBatches := log.HasBatches() && !c.logs.open[slot]
		if hasUnexpectedBatches || log.Newest() != c.logs.newestOf(slot) {
			c.logs.open[slot] = true
			c.logs.markOutOfSync()
		}
	}
}

// synchronize reloads the consumer's state from the database and Redis, and adds leftover staged batches to b. If the
// two mismatch, the consumer stays out of sync and may halt. No other batch with consumed entries may be in flight.
func (c *Consumer) synchronize(ctx context.Context, b *batchBuilder) error {
	generation := b.Control.Generation()
	stillHalted := time.Since(c.logs.haltedAt) < job.CheckInterval && generation == c.logs.haltedGeneration
	if stillHalted {
		return nil
	}
	c.logs.markOutOfSync()
	slots, logs, err := c.reloadOpenStagingLogs(ctx)
	if err != nil {
		return err
	}
	if mismatches, repairs := c.findMismatches(slots, logs, generation); mismatches != nil {
		return c.handleUnlessEmptied(ctx, b, repairs[0].Slot)
	}

	// Redis and the database agree, so clear the records of earlier incidents.
	gapErr := c.job.Ledger.RecordGap(ctx, b.Control, nil)
	failoverErr := c.job.Ledger.EndFailover(ctx, b.Control)
	if err := errors.Join(gapErr, failoverErr); err != nil {
		return err
	}
	c.logs.haltedAt = time.Time{}

	b.taken.HasSynced = true
	hasParked, err := c.syncParked(ctx, b)
	if err != nil {
		return err
	}
	if err := c.addLeftovers(ctx, b, slots, logs); err != nil {
		return err
	}
	hasTaken := hasParked || b.taken.Items > 0 || c.job.Routes.Takes()
	if hasTaken != b.Control.HasTaken() {
		if err := c.job.Ledger.RecordTaking(ctx, hasTaken); err != nil {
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
	if err := c.compareAllStagingLogs(ctx); err != nil {
		return err
	}
	c.logs.hasSeenAll = true
	return nil
}

// confirmOpenLogs drops the fully written batches of the open slots. It returns their staging logs once the remaining
// batches are replicated, so that a failover can't lose them.
func (c *Consumer) confirmOpenLogs(ctx context.Context) (slots []int, logs []ledger.StagingLog, err error) {
	slots = slices.SortedFunc(maps.Keys(c.logs.open), compareSpread)
	written := make([]ledger.StagedRef, len(slots))
	for i, slot := range slots {
		written[i].Slot = slot
		if checkpoint := c.logs.checkpoints[slot]; checkpoint.Left == 0 {
			written[i].ID = checkpoint.StagedID
		}
	}
	logs, err = c.job.Ledger.ConfirmStagingLogs(ctx, written)
	if err != nil {
		return nil, nil, err
	}
	return slots, logs, nil
}

// addLeftovers adds the staged entries that come after the slots' checkpoints.
func (c *Consumer) addLeftovers(ctx context.Context, b *batchBuilder, slots []int, logs []ledger.StagingLog) error {
	var leftovers []ledger.StagedRef
	// presences says whether the database may already have a leftover. Most have no entry, which means Unwritten.
	presences := make(map[ledger.StagedRef]flushstate.Presence)
	for i, slot := range slots {
		checkpoint := c.logs.checkpoints[slot]
		ids, inLog := checkpoint.Unwritten(logs[i])
		c.logs.newest[slot] = logs[i].Newest()
		if len(ids) == 0 {
			delete(c.logs.open, slot)
		}
		for _, id := range ids {
			staged := ledger.StagedRef{Slot: slot, ID: id}
			leftovers = append(leftovers, staged)
			// If a loss was accepted after the batch was staged, the checkpoint doesn't show whether it was written.
			if !inLog && id.Generation() < b.Control.Generation() {
				presences[staged] = flushstate.JudgePresence(string(id), string(checkpoint.BatchID()), b.Control.AdoptedAt())
			}
		}
	}
	itemsOf, err := c.job.Ledger.ReadStaged(ctx, leftovers)
	if err != nil {
		return err
	}

	// A leftover must not overtake older entries of its mapping that are still waiting.
	waitsForPause := c.retries.MappingsWith(retry.PausedMapping)
	waitsForRow := c.retries.MappingsWith(retry.LockedRow, retry.MissingParent)
	for _, staged := range leftovers {
		items := itemsOf[staged]
		if checkpoint := c.logs.checkpoints[staged.Slot]; staged.ID == checkpoint.StagedID {
			written := max(0, len(items)-checkpoint.Left)
			items = items[written:]
		}
		added := c.addStaged(b, nil /* look up the mapping */, staged.Slot, staged.ID, items)
		convertTaken(added)
		for i := range added {
			row := &added[i]
			ready, err := c.checkReady(ctx, b, row.Route)
			if err != nil {
				return err
			}
			switch {
			case presences[staged] != flushstate.Unwritten:
				row.Doubt(presences[staged] == flushstate.ProbablyWritten)
			case !ready || waitsForPause[row.Route.Name]:
				row.AwaitMapping()
			case waitsForRow[row.Route.Name] && row.IsForTable():
				row.AwaitRow()
			}
		}
	}
	return nil
}
