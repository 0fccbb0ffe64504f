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

// Taken entries wait in Redis, in a staged batch, until the database has them. Each slot lists its staged batches in a
// staging log, and its position in the database says how far they are written. This file finds out whether any are
// left.

// HasStaged reports whether Redis has items that are taken, and may not be written yet.
func HasStaged(ctx context.Context, j *job.Job) (bool, error) {
	_, stagingLogs, err := readAllStagingLogs(ctx, j, nil)
	return slices.ContainsFunc(stagingLogs, ledger.StagingLog.HasBatches), err
}

// HasEntries reports whether a job has taken entries that are not in their rows: in staged batches, or in lockkeeper_parked.
func HasEntries(ctx context.Context, j *job.Job, c ledger.Control) (bool, error) {
	if !c.HasTaken() {
		return false, nil
	}
	count := c.EntryCount() // of the entries that EachParked does not show
	hasParked := count.Unlisted != 0 || len(count.Busy) > 0
	errFound := errors.New("one entry is enough")
	err := j.Ledger.EachParked(ctx, func(list []ledger.Parked) error {
		hasParked = hasParked || slices.ContainsFunc(list, func(p ledger.Parked) bool { return p.Kind == ledger.TakenEntry })
		if hasParked {
			return errFound
		}
		return nil
	})
	switch {
	case hasParked:
		return true, nil
	case err != nil:
		return false, err
	}
	return HasStaged(ctx, j)
}

// readAllStagingLogs returns all slots that can have staged batches, and their staging logs. Those with a position count
// even if no mapping has keys there now.
func readAllStagingLogs(ctx context.Context, j *job.Job, positions map[int]batch.StagingOffset) (slots []int, found []ledger.StagingLog, err error) {
	isRemote, err := j.Redis.HasRemoteKeys(ctx)
	if err != nil {
		return nil, nil, err
	}
	slots = []int{source.OwnSlot}
	for slot := range script.Slots {
		if _, wasUsed := positions[slot]; isRemote || wasUsed {
			slots = append(slots, slot)
		}
	}
	found, err = j.Ledger.ReadStagingLogs(ctx, slots)
	return slots, found, err
}
