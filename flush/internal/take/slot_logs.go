package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// readAllStagingLogs reads the staging log of every hash slot that can have staged batches. That includes any
// slot with a checkpoint, even if no current mapping has keys there.
func readAllStagingLogs(
	ctx context.Context, j *job.Job, checkpoints map[int]batch.StagingOffset,
) ([]ledger.SlotLog, error) {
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
	return j.Ledger.ReadStagingLogs(ctx, slots)
}
