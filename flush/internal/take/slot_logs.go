package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A slotLog is the staging log of one hash slot, as it was read from Redis.
type slotLog struct {
	slot int
	ids  ledger.StagingLog // the last dropped batch, followed by the batches that are still staged
}

// readAllStagingLogs reads the staging log of every hash slot that can have staged batches. That includes any
// slot with a checkpoint, even if no current mapping has keys there.
func readAllStagingLogs(
	ctx context.Context, j *job.Job, checkpoints map[int]batch.StagingOffset,
) ([]slotLog, error) {
	keysCanBeInAnySlot, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return nil, err
	}

	slots := []int{source.OwnSlot}
	for slot := range script.Slots {
		_, hasCheckpoint := checkpoints[slot]
		if keysCanBeInAnySlot || hasCheckpoint {
			slots = append(slots, slot)
		}
	}
	return readStagingLogs(ctx, j, slots)
}

func readStagingLogs(ctx context.Context, j *job.Job, slots []int) ([]slotLog, error) {
	logs, err := j.Ledger.ReadStagingLogs(ctx, slots)
	if err != nil {
		return nil, err
	}
	return pairWithSlots(slots, logs), nil
}

// pairWithSlots labels the staging logs that the ledger returned for slots, in the same order.
func pairWithSlots(slots []int, logs []ledger.StagingLog) []slotLog {
	pairs := make([]slotLog, len(logs))
	for i, ids := range logs {
		pairs[i] = slotLog{slot: slots[i], ids: ids}
	}
	return pairs
}
