package take

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Operators see the entries in lockkeeper_parked through copies in Redis. Only the oldest entries are listed that way.
// One summary record per mapping represents the rest, and a request to retry or drop it applies to all of them.

// MaxListed is how many parked entries get a copy.
const MaxListed = 10_000

const (
	summaryID = 0             // the entry ID of a summary
	allListed = math.MaxInt64 // listing.lastListed while every entry has a copy
)

// A listing tracks the copies in Redis.
type listing struct {
	copies      int            // how many parked entries have a copy
	lastListed  int64          // entries with higher IDs have no copy
	unlisted    map[string]int // the number of those entries, by mapping
	recorded    string         // the last ledger.EntryCount stored in Redis
	nextRecount time.Time      // the earliest time to count the entries again
}

// includes reports whether a parked entry gets a copy. One that waits for an automatic retry always does.
func (l *listing) includes(id int64, p *batch.Parking) bool { return id <= l.lastListed || p.Waits }

// add counts a newly parked entry as listed or, if the listing is full, as part of its mapping's summary.
func (l *listing) add(id int64, p *batch.Parking) {
	if l.copies >= MaxListed && !p.Waits {
		l.lastListed = min(l.lastListed, id-1)
	}
	if l.includes(id, p) {
		l.copies++
	} else {
		l.unlisted[p.Table]++
	}
}

// updateListing updates the copies in Redis after a batch is written. It adds copies of the entries that the batch
// parked, as far as MaxListed allows, and removes those of the entries that it wrote or dropped.
func (c *Consumer) updateListing(ctx context.Context, taken *TakenBatch) error {
	l := &c.listing
	ack := ledger.NewParkingAck(ledger.Control{})
	parked := make(map[int64]bool)
	summariesChanged := false
	for _, p := range taken.Parks {
		id := script.Number(p.Entry)
		parked[id] = true
		if p.IsNew {
			l.add(id, &p)
		}
		if l.includes(id, &p) {
			ack.Park(p.Mark, p.Cause)
		} else if p.IsNew {
			summariesChanged = true
		}
	}

	for _, request := range taken.Requests {
		hasCopy := c.retries.Get(request.ID).Reason.IsParked()
		isParkedAgain := parked[request.ID]
		if !hasCopy || isParkedAgain {
			continue
		}
		ack.UnparkEntry(request.Key, strconv.FormatInt(request.ID, 10))
		l.copies--
		// That makes room for an unlisted entry. Synchronizing will list it, so do that as early as allowed.
		if len(l.unlisted) > 0 && l.nextRecount.Before(c.nextSync) {
			c.nextSync = l.nextRecount
		}
	}
	if summariesChanged {
		c.addSummaries(&ack)
	}
	_, err := c.job.Acknowledge(ctx, c.epoch, &ack)
	return err
}

// recordCount publishes the number of entries without a copy, if it has changed.
func (c *Consumer) recordCount(ctx context.Context) error {
	count := ledger.EntryCount{Epoch: c.epoch, Busy: c.retries.Backlog()}
	summarized, _ := c.countSummarized()
	for _, entries := range summarized {
		count.Unlisted += entries - 1 // the summary itself is counted as one parked entry
	}
	if count.Text() == c.listing.recorded {
		return nil
	}
	if err := c.job.Ledger.RecordEntryCount(ctx, count); err != nil {
		return err
	}
	c.listing.recorded = count.Text()
	return nil
}
