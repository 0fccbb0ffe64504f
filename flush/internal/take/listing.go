package take

import (
	"context"
	"math"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// The listing shows operators what is in the table lockkeeper_parked, by copying entries to Redis:
//
//	Entry in the table                          Shown as
//	among the oldest MaxListed                  a copy of its own (it is "listed")
//	newer than those                            part of its mapping's summary (summaries.go)
//	waits for its mapping to resume             a copy of its own, even if the listing is full
//	waits for a locked row or a missing parent  part of the backlog count

// MaxListed is how many parked entries get a copy.
const MaxListed = 10_000

// allListed is the value of listing.lastListedID while every entry has a copy.
const allListed = math.MaxInt64

// A listing tracks the copies in Redis.
type listing struct {
	copies         int            // how many parked entries have a copy
	lastListedID   int64          // entries with higher IDs have no copy
	unlisted       map[string]int // the number of those entries, by mapping
	publishedCount string         // the last ledger.EntryCount stored in Redis
	nextRecount    time.Time      // the earliest time to read the table again in order to refill the listing
}

// includes reports whether a parked entry gets a copy. One that only waits for its mapping to resume always does.
func (l *listing) includes(id int64, p *batch.Parking) bool { return id <= l.lastListedID || p.Waits }

// countNew counts a newly parked entry as listed or, if the listing is full, as part of its mapping's summary.
func (l *listing) countNew(id int64, p *batch.Parking) {
	if l.copies >= MaxListed && !p.Waits {
		// The listing is full, so it ends before this entry at the latest.
		l.lastListedID = min(l.lastListedID, id-1)
	}
	if l.includes(id, p) {
		l.copies++
	} else {
		l.unlisted[p.Table]++
	}
}

// updateListing updates the copies in Redis after a batch is written. It adds copies of the entries that the
// batch parked, as far as MaxListed allows, and removes those of the entries that it wrote or dropped.
func (c *Consumer) updateListing(ctx context.Context, taken *TakenBatch) error {
	// An Ack only uses its Control for dirty keys, and this one has none.
	ack := ledger.NewParkingAck(ledger.Control{})
	summariesChanged := c.listing.addParked(&ack, taken.Parks)
	c.removeFinishedCopies(&ack, taken)
	if summariesChanged {
		c.addSummaries(&ack)
	}
	_, err := c.job.Acknowledge(ctx, c.epoch, &ack)
	return err
}

// addParked counts the entries that a batch parked, and makes ack write the copies of those that are listed.
func (l *listing) addParked(ack *ledger.Ack, parks []batch.Parking) (summariesChanged bool) {
	for _, entry := range parks {
		id := script.Number(entry.Entry)
		if entry.IsNew {
			l.countNew(id, &entry)
		}
		if l.includes(id, &entry) {
			ack.Park(entry.Mark, entry.Cause)
		} else if entry.IsNew {
			summariesChanged = true
		}
	}
	return summariesChanged
}

// removeFinishedCopies makes ack remove the copies of the parked entries that a batch wrote or dropped.
func (c *Consumer) removeFinishedCopies(ack *ledger.Ack, taken *TakenBatch) {
	parkedAgain := make(map[int64]bool)
	for i := range taken.Parks {
		id := script.Number(taken.Parks[i].Entry)
		parkedAgain[id] = true
	}

	// Each request retried or dropped one entry. The entry is finished unless its retry parked it again.
	for _, request := range taken.Requests {
		hasCopy := c.retries.Get(request.ID).Reason.IsParked() // false for backlog
		if hasCopy && !parkedAgain[request.ID] {
			ack.UnparkEntry(request.Key, strconv.FormatInt(request.ID, 10))
			c.listing.copies--
			c.scheduleRefill()
		}
	}
}

// scheduleRefill brings the next synchronization forward, so that it lists another entry in place of a removed copy.
func (c *Consumer) scheduleRefill() {
	hasUnlisted := len(c.listing.unlisted) > 0
	if hasUnlisted && c.listing.nextRecount.Before(c.nextSync) {
		c.nextSync = c.listing.nextRecount
	}
}

// publishCount stores the number of unlisted entries and the backlog in Redis, if either has changed.
func (c *Consumer) publishCount(ctx context.Context) error {
	count := ledger.EntryCount{Epoch: c.epoch, Busy: c.retries.Backlog()}
	for _, s := range c.summariesByKey() {
		// Readers of the count already see the summary itself as one parked entry.
		count.Unlisted += s.entries - 1
	}

	if count.Text() == c.listing.publishedCount {
		return nil
	}
	if err := c.job.Ledger.RecordEntryCount(ctx, count); err != nil {
		return err
	}
	c.listing.publishedCount = count.Text()
	return nil
}
