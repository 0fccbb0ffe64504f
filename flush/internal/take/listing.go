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

// Operators see the entries of lockkeeper_parked through copies on Redis. Only the oldest ones get a copy. One more line
// for each mapping, its summary, stands for the others, and takes the requests for them.

// MaxListed is how many parked entries get a copy.
const MaxListed = 10_000

// summaryID takes the place of an entry's ID in a summary.
const summaryID = 0

// A listing is what the consumer knows about the copies.
type listing struct {
	copies     int
	lastListed int64          // later entries have no copy
	unlisted   map[string]int // by mapping
	recorded   string         // the text of the last ledger.EntryCount
	rest       time.Time      // the consumer does not count the entries again before
}

// summaryKey returns the key in the name of a mapping's summary. If the mapping has a fixed key, a request for all
// entries of that key includes the summary.
func (c *Consumer) summaryKey(mapping string) string {
	for _, r := range c.job.Routes {
		if r.Name == mapping {
			return r.Mapper.Keys.Text
		}
	}
	return "lockkeeper_parked"
}

// addSummaries parks the summaries, and returns for how many entries each stands, by its key.
func (c *Consumer) addSummaries(ack *ledger.Ack) map[string]int {
	counts, tables := make(map[string]int), make(map[string]string)
	for _, mapping := range slices.Sorted(maps.Keys(c.listing.unlisted)) {
		key := c.summaryKey(mapping)
		counts[key] += c.listing.unlisted[mapping]
		tables[key] = mapping
	}
	for _, key := range slices.Sorted(maps.Keys(counts)) {
		reason := fmt.Sprintf("this line stands for %d newer entries, whose reasons are in the table lockkeeper_parked", counts[key])
		ack.Park(ledger.Mark{Key: key}, ledger.Cause{
			Table: tables[key], Reason: reason, Entry: strconv.Itoa(summaryID), Kind: ledger.TakenEntry,
			Unlisted: counts[key], Version: strconv.FormatInt(c.listing.lastListed, 10),
		})
	}
	return counts
}

// listBatch updates the copies after a written batch.
func (c *Consumer) listBatch(ctx context.Context, t *TakenBatch) error {
	l, ack := &c.listing, ledger.NewAck(&ledger.Page{})
	isParkedAgain, hasUnlisted := make(map[int64]bool), false
	for _, p := range t.Parks {
		id := script.Number(p.Entry)
		isParkedAgain[id] = true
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
			hasUnlisted = true
		}
	}
	for _, request := range t.Requests {
		again := c.retries.byID[request.ID]
		if isParkedAgain[request.ID] || again == nil || again.IsBusy {
			continue
		}
		ack.UnparkEntry(request.Key, strconv.FormatInt(request.ID, 10))
		l.copies--
		if len(l.unlisted) > 0 && l.rest.Before(c.nextSync) { // other entries move up
			c.nextSync = l.rest
		}
	}
	if hasUnlisted {
		c.addSummaries(&ack)
	}
	_, err := c.job.Acknowledge(ctx, c.epoch, &ack)
	return err
}

// recordCount tells the operators about the entries without a copy, if that has changed.
func (c *Consumer) recordCount(ctx context.Context) error {
	count := ledger.EntryCount{Epoch: c.epoch, Busy: c.retries.countBusy()}
	for _, entries := range c.addSummaries(&ledger.Ack{}) {
		count.Unlisted += entries - 1
	}
	if count.Text() == c.listing.recorded {
		return nil
	}
	err := c.job.Ledger.RecordEntryCount(ctx, count)
	if err == nil {
		c.listing.recorded = count.Text()
	}
	return err
}

// syncParked finds the parked entries to try again, and corrects their copies on Redis. It reports whether there are any.
func (c *Consumer) syncParked(ctx context.Context, b *batchBuilder) (hasParked bool, err error) {
	began := time.Now()
	c.listing = listing{lastListed: math.MaxInt64, unlisted: make(map[string]int), recorded: b.Control.EntryCount().Text()}
	listed, err := c.showParked(ctx, b)
	if err != nil {
		return false, err
	}
	requests, err := c.job.Ledger.ReadRequests(ctx)
	if err != nil {
		return false, err
	}
	for _, request := range requests {
		c.retries.addRequest(request, c.lastID)
	}
	isComplete, err := c.removeCopies(ctx, b, listed)
	if err != nil {
		return false, err
	}
	c.lastRequest = b.Control.LastRequest()
	c.listing.rest = time.Now().Add(job.PollRest * time.Since(began))
	c.nextSync = time.Now().Add(max(SyncInterval, job.PollRest*time.Since(began)))
	if !isComplete {
		c.nextSync = time.Now().Add(time.Since(began))
	}
	return len(listed)+len(c.retries.byID) > 0, c.recordCount(ctx)
}

// retryOf returns the retry of an entry that waits. An edit may have given its mapping another name.
func (c *Consumer) retryOf(e *dialect.ParkedEntry) *batch.Retry {
	again := batch.RetryOf(e)
	if known := c.retries.byID[e.ID]; known != nil && known.AwaitsParent() {
		again.Attempts = known.Attempts
	}
	if r, _ := c.job.Routes.Match(e.Key); r != nil && len(r.Family) == 1 {
		again.WaitsFor = r.Name
	}
	return again
}

// showParked gives Redis the copies that it lacks, and returns the IDs of the entries that have one, in their order. It
// makes all entries due that wait.
func (c *Consumer) showParked(ctx context.Context, b *batchBuilder) (listed []int64, err error) {
	l := &c.listing
	for after := int64(0); ; {
		isFull := l.lastListed < math.MaxInt64
		entries, err := c.listParked(ctx, after, isFull)
		if err != nil || len(entries) == 0 {
			return listed, err
		}
		var parks []batch.Parking
		for _, entry := range entries {
			after = entry.ID
			c.lastID = max(c.lastID, entry.ID)
			if entry.Waits {
				c.retries.byID[entry.ID] = c.retryOf(&entry)
			}
			if entry.Code != batch.CodeBusy && (entry.Waits || len(listed) < MaxListed) {
				parks = append(parks, batch.ParkingOf(&entry))
				listed = append(listed, entry.ID)
			}
		}
		l.copies = len(listed)
		if err := c.addCopies(ctx, b, parks); err != nil {
			return nil, err
		}
		if !isFull && l.copies >= MaxListed {
			if err := c.countUnlisted(ctx, listed[MaxListed-1]); err != nil {
				return nil, err
			}
		}
	}
}

func (c *Consumer) listParked(ctx context.Context, afterID int64, onlyWaiting bool) ([]dialect.ParkedEntry, error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	return c.db.ListParked(ctx, c.job.Name, afterID, onlyWaiting)
}

func (c *Consumer) countUnlisted(ctx context.Context, lastListed int64) error {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	counts, lastID, err := c.db.CountParked(ctx, c.job.Name, lastListed)
	maps.Copy(c.listing.unlisted, counts)
	c.listing.lastListed = lastListed
	c.lastID = max(c.lastID, lastID)
	return err
}

// addCopies leaves the copies that Redis has as they are, with their times and attempts.
func (c *Consumer) addCopies(ctx context.Context, b *batchBuilder, parks []batch.Parking) error {
	names := lists.Map(parks, func(p batch.Parking) string { return p.Name() })
	shown, err := c.job.Ledger.GetParked(ctx, names)
	if err != nil {
		return err
	}
	ack := ledger.NewAck(&ledger.Page{Control: b.Control})
	for _, p := range parks {
		if len(shown) > 0 && shown[0].Entry == p.Entry {
			shown = shown[1:]
		} else {
			ack.Park(p.Mark, p.Cause)
		}
	}
	_, err = c.job.Acknowledge(ctx, c.epoch, &ack)
	return err
}

// isLost reports whether no worker can have written the entry of a copy that the database lacks. It would have needed a
// request, unless it was waiting or refused for a missing reference.
func (c *Consumer) isLost(p *ledger.Parked) bool {
	isRequested := c.retries.byID[script.Number(p.Entry)] != nil || len(c.retries.sweeps) > 0
	return !isRequested && p.Code == "" && p.Reason != batch.ReasonWaits
}

// removeCopies removes the copies of other entries than the listed ones, and writes the summaries. A worker of the first
// releases leaves a copy of every entry, so one call removes only a part of them.
func (c *Consumer) removeCopies(ctx context.Context, b *batchBuilder, listed []int64) (isComplete bool, err error) {
	summaries := ledger.NewAck(&ledger.Page{Control: b.Control})
	counts, removed := c.addSummaries(&summaries), 0
	errEnough, lost := errors.New("the next call removes further copies"), 0
	err = c.job.Ledger.EachParked(ctx, func(copies []ledger.Parked) error {
		ack := ledger.NewAck(&ledger.Page{Control: b.Control})
		for _, p := range copies {
			if r, _ := c.job.Routes.Match(p.Key); p.Entry == "" && r != nil && r.Take && len(c.reported) < maxReportedKeys {
				wasReported := c.reported[p.Key]
				c.reported[p.Key] = wasReported
			}
			id := script.Number(p.Entry)
			if _, isListed := slices.BinarySearch(listed, id); p.Kind == ledger.TakenEntry && !isListed && (id != summaryID || counts[p.Key] == 0) {
				ack.UnparkEntry(p.Key, p.Entry)
				removed++
				if len(listed) == 0 && c.isLost(&p) {
					lost += max(1, p.Unlisted)
				}
			}
		}
		_, err := c.job.Acknowledge(ctx, c.epoch, &ack)
		if err == nil && removed > 2*MaxListed {
			return errEnough
		}
		return err
	})
	if lost > 0 {
		text := fmt.Sprintf("lockkeeper_parked no longer had %d parked entries, and they have no other copy; was the table dropped?", lost)
		if err := c.job.Ledger.RecordLoss(ctx, ledger.LossOfParked, text); err != nil {
			return false, err
		}
	}
	isComplete = err == nil
	if isComplete || errors.Is(err, errEnough) {
		_, err = c.job.Acknowledge(ctx, c.epoch, &summaries)
	}
	return isComplete, err
}
