package take

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A parked entry's copy in Redis can outlive its row in lockkeeper_parked. For example, a worker retries entry 7,
// commits, and crashes before it removes the copy. Operators would keep seeing entry 7 as parked.
//
// Stale copies can also mean that someone has dropped the table. They are therefore recorded as data loss
// if the table has no entries to list, and no retry can explain why they are gone.

// maxRemovals limits the work of one removeStaleCopies. Redis can hold far more than MaxListed copies, because early
// releases had no limit.
const maxRemovals = 2 * MaxListed

var errRemovalLimit = errors.New("reached the limit of copies to remove")

// A copyCleanup is the state of one search for stale copies.
type copyCleanup struct {
	// The records that should be in Redis.
	listedIDs []int64            // sorted
	summaries map[string]summary // by the Key of their record

	removed int // stale copies found so far
	lost    int // entries that disappeared from lockkeeper_parked without a retry or drop
}

// removeStaleCopies removes the copies of unlisted entries, and writes the summaries. It stops early once it
// has removed more than maxRemovals.
func (c *Consumer) removeStaleCopies(
	ctx context.Context, control ledger.Control, listedIDs []int64,
) (removedAll bool, err error) {
	cleanup := &copyCleanup{listedIDs: listedIDs, summaries: c.summariesByKey()}
	scanErr := c.job.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		// Unrelated to the cleanup, but it needs the same records.
		c.inheritReports(page)
		return c.cleanPage(ctx, control, cleanup, page)
	})

	// Record a loss even if the scan failed, because the removed copies were the only evidence.
	if cleanup.lost > 0 {
		if err := c.recordLostEntries(ctx, cleanup.lost); err != nil {
			return false, err
		}
	}
	stoppedAtLimit := errors.Is(scanErr, errRemovalLimit)
	if scanErr != nil && !stoppedAtLimit {
		return false, scanErr
	}

	// An Ack collects changes to the parked records in Redis, and Acknowledge applies them.
	ack := ledger.NewParkingAck(control)
	c.addSummaries(&ack)
	if _, err := c.job.Acknowledge(ctx, c.epoch, &ack); err != nil {
		return false, err
	}
	return cleanup.removed <= maxRemovals, nil
}

// cleanPage removes the stale copies in one page of parked records. It returns errRemovalLimit to end the scan.
func (c *Consumer) cleanPage(
	ctx context.Context, control ledger.Control, cleanup *copyCleanup, page []ledger.Parked,
) error {
	tableMayBeDropped := len(cleanup.listedIDs) == 0
	ack := ledger.NewParkingAck(control)
	for _, record := range page {
		if !cleanup.isStale(&record) {
			continue
		}
		ack.UnparkEntry(record.Key, record.Entry)
		cleanup.removed++
		if tableMayBeDropped && !c.mayHaveBeenRetried(&record) {
			// A copy stands for one entry, and a summary for record.Unlisted entries.
			cleanup.lost += max(1, record.Unlisted)
		}
	}

	if _, err := c.job.Acknowledge(ctx, c.epoch, &ack); err != nil {
		return err
	}
	if cleanup.removed > maxRemovals {
		return errRemovalLimit
	}
	return nil
}

// isStale reports whether a record is the copy of an unlisted entry, or a summary that represents no entries.
func (cleanup *copyCleanup) isStale(record *ledger.Parked) bool {
	if record.Kind != ledger.TakenEntry {
		return false
	}
	// Entry holds the entry's ID in lockkeeper_parked, or the reserved summaryID if the record is a summary.
	id := script.Number(record.Entry)
	if id == summaryID {
		return cleanup.summaries[record.Key].entries == 0
	}
	_, isListed := slices.BinarySearch(cleanup.listedIDs, id)
	return !isListed
}

// mayHaveBeenRetried reports whether a worker had a reason to retry or drop an entry, which would explain
// why it is missing from lockkeeper_parked.
func (c *Consumer) mayHaveBeenRetried(record *ledger.Parked) bool {
	isQueuedForRetry := c.isQueued(script.Number(record.Entry))
	mayBeInSweep := len(c.sweeps) > 0

	// Workers retry these two kinds of entry without an operator's request.
	wasRejectedByDatabase := record.Code != "" // Code is the database's error code
	mappingWasPaused := batch.IsReasonWaits(record.Reason)

	return isQueuedForRetry || mayBeInSweep || wasRejectedByDatabase || mappingWasPaused
}

func (c *Consumer) recordLostEntries(ctx context.Context, count int) error {
	text := fmt.Sprintf("%d parked entries disappeared from lockkeeper_parked, which held their only copy; "+
		"was the table dropped?", count)
	return c.job.Ledger.RecordLoss(ctx, ledger.LossOfParked, text)
}
