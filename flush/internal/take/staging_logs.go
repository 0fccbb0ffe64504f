package take

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Redis Cluster has 16,384 hash slots, too many to read before every batch. The consumer therefore remembers
// what each staging log should contain, and samples a few at a time. That is called a probe. If a log
// differs, the consumer stops until it has synchronized.

// stagingLogs is the consumer's view of the staged batches. Its maps are keyed by hash slot.
type stagingLogs struct {
	isInSync    bool                        // checkpoints and newest are known to be accurate
	checkpoints map[int]batch.StagingOffset // as they will be once the in-flight batches are written
	newest      map[int]ledger.StagedID     // the last ID in each staging log
	open        map[int]bool                // the slots that may have staged batches
	hasSeenAll  bool                        // every slot has been read once in this epoch

	probedAt   time.Time // when the staging logs were last sampled or reloaded
	probedSlot uint16    // the slot after which the next sample starts
}

// markOutOfSync stops consuming until synchronize has reloaded the checkpoints and staging logs.
func (l *stagingLogs) markOutOfSync() { l.isInSync = false }

func (l *stagingLogs) newestOf(slot int) ledger.StagedID {
	return cmp.Or(l.newest[slot], ledger.NoStagedBatch)
}

// update records the staging logs that were just read, and closes the slots that have nothing left to write.
func (l *stagingLogs) update(logs []ledger.SlotLog) {
	for _, log := range logs {
		l.newest[log.Slot] = log.IDs.Newest()
		unwritten, _ := l.checkpoints[log.Slot].Unwritten(log.IDs)
		if len(unwritten) == 0 {
			delete(l.open, log.Slot)
		}
	}
}

// writtenBatches returns, by slot, the checkpoint's batch if it is fully written but still staged.
func (l *stagingLogs) writtenBatches(logs []ledger.SlotLog) map[int]ledger.StagedID {
	written := make(map[int]ledger.StagedID)
	for _, log := range logs {
		checkpoint := l.checkpoints[log.Slot]
		staged := log.IDs[1:]
		if checkpoint.Left == 0 && slices.Contains(staged, checkpoint.StagedID) {
			written[log.Slot] = checkpoint.StagedID
		}
	}
	return written
}

// openChangedSlots looks for staging logs that differ from what the consumer expects. It opens their slots
// and marks the consumer as out of sync, so that synchronize reloads them.
func (l *stagingLogs) openChangedSlots(logs []ledger.SlotLog) {
	for _, log := range logs {
		hasUnexpectedBatches := log.HasBatches() && !l.open[log.Slot]
		hasUnexpectedEnd := log.IDs.Newest() != l.newestOf(log.Slot)
		if hasUnexpectedBatches || hasUnexpectedEnd {
			l.open[log.Slot] = true
			l.markOutOfSync()
		}
	}
}

// isDrained reports whether a slot is known to have no staged batches, given its current staging log.
func (l *stagingLogs) isDrained(slot int, log ledger.StagingLog) bool {
	return l.isInSync && !log.HasBatches() && log.Newest() == l.newest[slot]
}

// probeStagingLogs periodically samples the staging logs, in case an earlier worker's request arrived late or
// Redis was restored. It ignores errors: an unresponsive server only matters to the requests that need it.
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
	if logs, err := c.job.Ledger.ReadStagingLogs(ctx, slots); err == nil {
		c.logs.openChangedSlots(logs)
	}

	c.logs.probedAt = time.Now()
	if last := slots[len(slots)-1]; last == source.OwnSlot {
		c.logs.probedSlot = 0
	} else {
		c.logs.probedSlot = uint16(last)
	}
}

// openAllChangedSlots is like a probe, but reads every staging log and returns errors.
func (c *Consumer) openAllChangedSlots(ctx context.Context) error {
	logs, err := readAllStagingLogs(ctx, c.job, c.logs.checkpoints)
	if err != nil {
		return err
	}
	c.logs.openChangedSlots(logs)
	return nil
}
