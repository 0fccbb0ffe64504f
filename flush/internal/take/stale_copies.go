package take

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Operators see the oldest entries of lockkeeper_parked through copies in Redis. Those entries are called listed, and a
// summary record per mapping stands for the rest.
//
// A copy is stale if its entry is no longer listed. That happens, for example, when a worker crashes between
// writing a retried entry and removing its copy. But if no entry is left at all, lockkeeper_parked may have been dropped.

// isLost reports whether an entry that has a copy in Redis but is missing from lockkeeper_parked must have been lost.
// That is the case if no worker had a reason to retry or drop it.
func (c *Consumer) isLost(p *ledger.Parked) bool {
	isRequested := c.isQueued(script.Number(p.Entry)) || len(c.sweeps) > 0
	wasRejectedByDatabase := p.Code != "" // workers retry such entries automatically
	waitedForMapping := p.Reason == batch.ReasonWaits
	mayHaveBeenRetried := isRequested || wasRejectedByDatabase || waitedForMapping
	return !mayHaveBeenRetried
}

// maxRemovals limits the work of one removeStaleCopies, because early releases made a copy of every entry.
const maxRemovals = 2 * MaxListed

var errRemovalLimit = errors.New("reached the limit of copies to remove")

// removeStaleCopies removes the copies of unlisted entries, and writes the summaries. It reports whether it finished.
func (c *Consumer) removeStaleCopies(ctx context.Context, b *batchBuilder, listed []int64) (complete bool, err error) {
	summaries := ledger.NewParkingAck(b.Control)
	c.addSummaries(&summaries)
	summarized, _ := c.countSummarized()
	var removed, lost int
	scanErr := c.job.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		ack := ledger.NewParkingAck(b.Control)
		for _, p := range page {
			if isWholeKey := p.Entry == ""; isWholeKey {
				c.inheritReport(p.Key) // track the Redis key, to unpark it once it can be consumed
			}
			if !isStaleCopy(&p, listed, summarized) {
				continue
			}
			ack.UnparkEntry(p.Key, p.Entry)
			removed++
			tableMayBeEmptied := len(listed) == 0
			if tableMayBeEmptied && c.isLost(&p) {
				lost += max(1, p.Unlisted) // a copy stands for one entry, and a summary for p.Unlisted entries
			}
		}
		if _, err := c.job.Acknowledge(ctx, c.epoch, &ack); err != nil {
			return err
		}
		if removed > maxRemovals {
			return errRemovalLimit
		}
		return nil
	})
	if lost > 0 { // even if the scan failed, because the removed copies were the only evidence
		text := fmt.Sprintf("%d parked entries disappeared from lockkeeper_parked, which held their only copy; was the table dropped?", lost)
		if err := c.job.Ledger.RecordLoss(ctx, ledger.LossOfParked, text); err != nil {
			return false, err
		}
	}
	if scanErr != nil && !errors.Is(scanErr, errRemovalLimit) {
		return false, scanErr
	}
	if _, err := c.job.Acknowledge(ctx, c.epoch, &summaries); err != nil {
		return false, err
	}
	return removed <= maxRemovals, nil
}

// isStaleCopy reports whether p is the copy of an unlisted entry, or a summary that represents no entries.
func isStaleCopy(p *ledger.Parked, listed []int64, summarized map[string]int) bool {
	if p.Kind != ledger.TakenEntry {
		return false
	}
	id := script.Number(p.Entry)
	if id == summaryID {
		return summarized[p.Key] == 0
	}
	_, found := slices.BinarySearch(listed, id)
	return !found
}
