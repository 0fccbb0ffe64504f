package take

import (
	"context"
	"maps"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// The listing is the set of parked entries that are copied to Redis for operators to see. It holds the oldest MaxListed
// entries and those that wait for an automatic retry. The rest are only counted.
//
// lockkeeper_parked is the source of truth for parked entries. A crash or failover can leave their copies in Redis
// outdated, so syncParked reads the table, adds the missing copies and removes the stale ones.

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

	c.scheduleSync(began, complete)
	if err := c.recordCount(ctx); err != nil {
		return false, err
	}
	return len(listed) > 0 || c.retries.Len() > 0, nil
}

// scheduleSync sets the time of the next synchronization. The delay grows with the duration of this one, so that a
// large lockkeeper_parked table can't monopolize the worker. If stale copies remain (complete is false), it is shorter.
func (c *Consumer) scheduleSync(began time.Time, complete bool) {
	now := time.Now()
	took := now.Sub(began)
	cooldown := job.PollSleepFactor * took
	c.listing.nextRecount = now.Add(cooldown)
	if complete {
		c.nextSync = now.Add(max(SyncInterval, cooldown))
	} else {
		c.nextSync = now.Add(took)
	}
}

// loadParked reads lockkeeper_parked, queues all waiting entries for an immediate retry, and adds the missing copies to
// Redis. It returns the sorted IDs of the entries that have a copy.
func (c *Consumer) loadParked(ctx context.Context, b *batchBuilder) (listed []int64, err error) {
	var afterID int64
	onlyWaiting := false // once the listing is full, only entries that wait for an automatic retry must still be read
	for {
		entries, err := c.queryParkedTable(ctx, afterID, onlyWaiting)
		if err != nil {
			return nil, err
		}
		if len(entries) == 0 {
			return listed, nil
		}
		afterID = entries[len(entries)-1].ID
		c.trackParked(entries)
		listed, err = c.extendListing(ctx, b, listed, entries)
		if err != nil {
			return nil, err
		}
		if !onlyWaiting && len(listed) >= MaxListed {
			c.listing.lastListed = listed[MaxListed-1]
			if err := c.loadUnlistedCounts(ctx); err != nil {
				return nil, err
			}
			onlyWaiting = true
		}
	}
}

// trackParked records the highest ID of the entries, and queues those that wait for a retry.
func (c *Consumer) trackParked(entries []dialect.ParkedEntry) {
	for _, entry := range entries {
		c.lastID = max(c.lastID, entry.ID)
		if entry.Waits {
			c.queueWaiting(&entry)
		}
	}
}

// extendListing copies the entries that belong in the listing to Redis, and appends their IDs to listed.
func (c *Consumer) extendListing(ctx context.Context, b *batchBuilder, listed []int64, entries []dialect.ParkedEntry) ([]int64, error) {
	var parks []batch.Parking
	for _, entry := range entries {
		if entry.Code == batch.CodeBusy {
			continue // it waits for a locked or missing row, so operators see it as backlog rather than as parked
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
	return listed, nil
}

func (c *Consumer) queryParkedTable(ctx context.Context, afterID int64, onlyWaiting bool) ([]dialect.ParkedEntry, error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	return c.db.ListParked(ctx, c.job.Name, afterID, onlyWaiting)
}

// loadUnlistedCounts asks the database how many parked entries of each mapping come after the last listed one.
func (c *Consumer) loadUnlistedCounts(ctx context.Context) error {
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
	existing, err := c.job.Ledger.GetParked(ctx, names) // in the order of names, omitting those without a copy
	if err != nil {
		return err
	}
	ack := ledger.NewParkingAck(b.Control)
	for _, p := range parks {
		hasCopy := len(existing) > 0 && existing[0].Entry == p.Entry
		if hasCopy {
			existing = existing[1:]
		} else {
			ack.Park(p.Mark, p.Cause)
		}
	}
	_, err = c.job.Acknowledge(ctx, c.epoch, &ack)
	return err
}
