package take

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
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

// summaryKey returns the Redis key under which a mapping's summary is parked. If the mapping has a fixed key, a request
// for all entries of that key therefore includes the summary.
func (c *Consumer) summaryKey(mapping string) string {
	for _, r := range c.job.Routes {
		if r.Name == mapping {
			return r.Mapper.Keys.Text
		}
	}
	return "lockkeeper_parked"
}

// addSummaries adds the summaries to ack, and returns how many entries each represents, by summaryKey.
func (c *Consumer) addSummaries(ack *ledger.Ack) map[string]int {
	counts := make(map[string]int)
	mappingByKey := make(map[string]string)
	for _, mapping := range slices.Sorted(maps.Keys(c.listing.unlisted)) {
		key := c.summaryKey(mapping)
		counts[key] += c.listing.unlisted[mapping]
		mappingByKey[key] = mapping
	}
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		reason := fmt.Sprintf("summary of %d newer entries; see the lockkeeper_parked table for their reasons", counts[key])
		ack.Park(ledger.Mark{Key: key}, ledger.Cause{
			Table:    mappingByKey[key],
			Reason:   reason,
			Entry:    strconv.Itoa(summaryID),
			Kind:     ledger.TakenEntry,
			Unlisted: counts[key],
			Version:  strconv.FormatInt(c.listing.lastListed, 10),
		})
	}
	return counts
}

// listBatch updates the copies in Redis after a batch is written. It adds copies of the entries that the batch
// parked, as far as MaxListed allows, and removes those of the entries that it wrote or dropped.
func (c *Consumer) listBatch(ctx context.Context, taken *TakenBatch) error {
	l := &c.listing
	ack := ledger.NewAck(&ledger.Page{})
	parked := make(map[int64]bool)
	summariesChanged := false
	for _, p := range taken.Parks {
		id := script.Number(p.Entry)
		parked[id] = true
		if p.IsNew && !p.Waits && l.copies >= MaxListed {
			l.lastListed = min(l.lastListed, id-1)
		}
		switch {
		case id <= l.lastListed || p.Waits:
			ack.Park(p.Mark, p.Cause)
			if p.IsNew {
				l.copies++
			}
		case p.IsNew:
			l.unlisted[p.Table]++
			summariesChanged = true
		}
	}

	for _, request := range taken.Requests {
		hasCopy := c.retries.Get(request.ID).Reason.IsParked()
		if !hasCopy || parked[request.ID] {
			continue
		}
		ack.UnparkEntry(request.Key, strconv.FormatInt(request.ID, 10))
		l.copies--
		if len(l.unlisted) > 0 && l.nextRecount.Before(c.nextSync) { // there is room to list another entry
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
	for _, entries := range c.addSummaries(&ledger.Ack{}) {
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

// syncParked reloads the retry queue and corrects the copies in Redis. It reports whether any entries are parked.
func (c *Consumer) syncParked(ctx context.Context, b *batchBuilder) (hasParked bool, err error) {
	began := time.Now()
	c.listing = listing{lastListed: allListed, unlisted: make(map[string]int), recorded: b.Control.EntryCount().Text()}
	listed, err := c.loadParked(ctx, b)
	if err != nil {
		return false, err
	}
	requests, err := c.job.Ledger.ReadRequests(ctx)
	if err != nil {
		return false, err
	}
	for _, request := range requests {
		c.queueRequest(request)
	}
	complete, err := c.removeStaleCopies(ctx, b, listed)
	if err != nil {
		return false, err
	}
	c.lastRequest = b.Control.LastRequest()

	now := time.Now()
	took := now.Sub(began)
	cooldown := job.PollSleepFactor * took
	c.listing.nextRecount = now.Add(cooldown)
	if complete {
		c.nextSync = now.Add(max(SyncInterval, cooldown))
	} else {
		c.nextSync = now.Add(took)
	}
	if err := c.recordCount(ctx); err != nil {
		return false, err
	}
	return len(listed) > 0 || c.retries.Len() > 0, nil
}

// loadParked reads lockkeeper_parked, queues all waiting entries for an immediate retry, and adds the missing copies to
// Redis. It returns the sorted IDs of the entries that have a copy.
func (c *Consumer) loadParked(ctx context.Context, b *batchBuilder) (listed []int64, err error) {
	var afterID int64
	onlyWaiting := false // set once the listing is full
	for {
		entries, err := c.listParked(ctx, afterID, onlyWaiting)
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return listed, nil
		}
		var parks []batch.Parking
		for _, entry := range entries {
			afterID = entry.ID
			c.lastID = max(c.lastID, entry.ID)
			if entry.Waits {
				c.queueWaiting(&entry)
			}
			if entry.Code == batch.CodeBusy {
				continue // counted as backlog instead
			}
			if entry.Waits || len(listed) < MaxListed {
				parks = append(parks, batch.ParkingOf(&entry))
				listed = append(listed, entry.ID)
			}
		}
		c.listing.copies = len(listed)
		if err := c.addCopies(ctx, b, parks); err != nil {
			return nil, err
		}
		if !onlyWaiting && len(listed) >= MaxListed {
			c.listing.lastListed = listed[MaxListed-1]
			if err := c.countUnlisted(ctx); err != nil {
				return nil, err
			}
			onlyWaiting = true
		}
	}
}

func (c *Consumer) listParked(ctx context.Context, afterID int64, onlyWaiting bool) ([]dialect.ParkedEntry, error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	return c.db.ListParked(ctx, c.job.Name, afterID, onlyWaiting)
}

// countUnlisted asks the database how many parked entries of each mapping come after the last listed one.
func (c *Consumer) countUnlisted(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	counts, lastID, err := c.db.CountParked(ctx, c.job.Name, c.listing.lastListed)
	if err != nil {
		return err
	}
	maps.Copy(c.listing.unlisted, counts)
	c.lastID = max(c.lastID, lastID)
	return nil
}

// addCopies adds the copies that Redis lacks. Existing ones keep their timestamps and attempt counts.
func (c *Consumer) addCopies(ctx context.Context, b *batchBuilder, parks []batch.Parking) error {
	names := lists.Map(parks, func(p batch.Parking) string { return p.Name() })
	existing, err := c.job.Ledger.GetParked(ctx, names) // in the order of names
	if err != nil {
		return err
	}
	ack := ledger.NewAck(&ledger.Page{Control: b.Control})
	for _, p := range parks {
		if len(existing) > 0 && existing[0].Entry == p.Entry {
			existing = existing[1:]
		} else {
			ack.Park(p.Mark, p.Cause)
		}
	}
	_, err = c.job.Acknowledge(ctx, c.epoch, &ack)
	return err
}

// isLost reports whether an entry that has a copy in Redis but is missing from lockkeeper_parked must have been lost.
// That is the case if no worker had a reason to retry or drop it.
func (c *Consumer) isLost(p *ledger.Parked) bool {
	isRequested := c.isQueued(script.Number(p.Entry)) || len(c.sweeps) > 0
	wasRejectedByDatabase := p.Code != ""
	waitedForMapping := p.Reason == batch.ReasonWaits
	mayHaveBeenRetried := isRequested || wasRejectedByDatabase || waitedForMapping
	return !mayHaveBeenRetried
}

// maxRemovals limits the work of one removeStaleCopies, because early releases made a copy of every entry.
const maxRemovals = 2 * MaxListed

var errRemovalLimit = errors.New("reached the limit of copies to remove")

// removeStaleCopies removes the copies of unlisted entries, and writes the summaries. It reports whether it finished.
func (c *Consumer) removeStaleCopies(ctx context.Context, b *batchBuilder, listed []int64) (complete bool, err error) {
	summaries := ledger.NewAck(&ledger.Page{Control: b.Control})
	summarized := c.addSummaries(&summaries)
	var removed, lost int
	scanErr := c.job.Ledger.EachParked(ctx, func(page []ledger.Parked) error {
		ack := ledger.NewAck(&ledger.Page{Control: b.Control})
		for _, p := range page {
			if isWholeKey := p.Entry == ""; isWholeKey {
				c.inheritReport(p.Key)
			}
			if !isStaleCopy(&p, listed, summarized) {
				continue
			}
			ack.UnparkEntry(p.Key, p.Entry)
			removed++
			if len(listed) == 0 && c.isLost(&p) {
				lost += max(1, p.Unlisted)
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
