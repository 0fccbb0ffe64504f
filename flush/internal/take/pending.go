package take

import (
	"context"
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// HasStaged reports whether Redis has staged batches, whose entries may not be written yet.
func HasStaged(ctx context.Context, j *job.Job) (bool, error) {
	_, logs, err := readAllStagingLogs(ctx, j, nil)
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(logs, ledger.StagingLog.HasBatches), nil
}

// HasEntries reports whether a job has consumed entries that are still staged or in lockkeeper_parked.
func HasEntries(ctx context.Context, j *job.Job, control ledger.Control) (bool, error) {
	if !control.HasTaken() {
		return false, nil
	}
	count := control.EntryCount()
	hasUnlisted := count.Unlisted != 0 || len(count.Busy) > 0
	if hasUnlisted {
		return true, nil
	}
	errFound := errors.New("found a parked entry")
	err := j.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		for _, parked := range page {
			if parked.Kind == ledger.TakenEntry {
				return errFound
			}
		}
		return nil
	})
	if errors.Is(err, errFound) {
		return true, nil
	}
	if err != nil {
		return false, err
	}
	return HasStaged(ctx, j)
}

// readAllStagingLogs returns every hash slot that can have staged batches, and its staging log. That includes any slot
// with a checkpoint, even if no current mapping has keys there.
func readAllStagingLogs(ctx context.Context, j *job.Job, checkpoints map[int]batch.StagingOffset) (slots []int, logs []ledger.StagingLog, err error) {
	hasRemoteKeys, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return nil, nil, err
	}
	slots = []int{source.OwnSlot}
	for slot := range script.Slots {
		if _, wasUsed := checkpoints[slot]; hasRemoteKeys || wasUsed {
			slots = append(slots, slot)
		}
	}
	logs, err = j.Ledger.ReadStagingLogs(ctx, slots)
	if err != nil {
		return nil, nil, err
	}
	return slots, logs, nil
}
