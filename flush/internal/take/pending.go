package take

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// HasStaged reports whether Redis has staged batches, whose entries may not be written yet.
func HasStaged(ctx context.Context, j *job.Job) (bool, error) {
	logs, err := readAllStagingLogs(ctx, j, nil)
	if err != nil {
		return false, err
	}
	for _, log := range logs {
		if log.ids.HasBatches() {
			return true, nil
		}
	}
	return false, nil
}

// HasEntries reports whether a job has consumed entries that are still staged or in lockkeeper_parked.
func HasEntries(ctx context.Context, j *job.Job, control ledger.Control) (bool, error) {
	if !control.HasTaken() {
		return false, nil
	}

	// The consumer publishes the entries of lockkeeper_parked in Redis, either as a count or as copies.
	count := control.EntryCount()
	hasUnlisted := count.Unlisted != 0 || len(count.Busy) > 0
	if hasUnlisted {
		return true, nil
	}
	hasListed, err := hasListedEntries(ctx, j)
	if err != nil {
		return false, err
	}
	if hasListed {
		return true, nil
	}

	return HasStaged(ctx, j)
}

// hasListedEntries reports whether Redis has the copy of any parked entry.
func hasListedEntries(ctx context.Context, j *job.Job) (bool, error) {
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
	return false, err
}
