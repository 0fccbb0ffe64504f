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

// lockkeeper_parked is the source of truth for parked entries. A crash or failover can leave their copies in
// Redis outdated, so syncParked reads the table, adds the missing copies and removes the stale ones.

// syncParked reloads the retry queue and corrects the copies in Redis. It reports whether any entries are
// parked.
func (c *Consumer) syncParked(ctx context.Context, control ledger.Control) (hasParked bool, err error) {
	began := time.Now()
	listedIDs, err := c.rebuildListing(ctx, control)
	if err != nil {
		return false, err
	}
	// Queue the operators' requests to retry or drop parked entries.
	if err := c.loadRequests(ctx); err != nil {
		return false, err
	}
	removedAll, err := c.removeStaleCopies(ctx, control, listedIDs)
	if err != nil {
		return false, err
	}
	c.lastRequest = control.LastRequest()
	c.scheduleNextSync(began, removedAll)

	if err := c.publishCount(ctx); err != nil {
		return false, err
	}
	return len(listedIDs) > 0 || c.retries.Len() > 0, nil
}

// scheduleNextSync sets delays in proportion to how long this synchronization took, so that a large table can't
// monopolize the worker. If stale copies remain, the next one comes sooner.
func (c *Consumer) scheduleNextSync(began time.Time, removedAllStale bool) {
	now := time.Now()
	took := now.Sub(began)
	cooldown := job.PollSleepFactor * took
	c.listing.nextRecount = now.Add(cooldown)
	if removedAllStale {
		c.nextSync = now.Add(max(SyncInterval, cooldown))
	} else {
		c.nextSync = now.Add(took)
	}
}

// rebuildListing reads lockkeeper_parked, queues all waiting entries for an immediate retry, and adds the
// missing copies to Redis. It returns the sorted IDs of the entries that have a copy.
func (c *Consumer) rebuildListing(ctx context.Context, control ledger.Control) (listedIDs []int64, err error) {
	c.listing = listing{
		lastListedID:   allListed, // above every ID, until the listing turns out to be full
		unlisted:       make(map[string]int),
		publishedCount: control.EntryCount().Text(),
	}

	var query parkedQuery
	for {
		page, err := c.readParkedPage(ctx, query)
		if err != nil {
			return nil, err
		}
		if len(page) == 0 {
			return listedIDs, nil
		}
		query.afterID = page[len(page)-1].ID

		c.trackParked(page)
		listedIDs, err = c.extendListing(ctx, control, listedIDs, page)
		if err != nil {
			return nil, err
		}

		// Once the listing is full, count the remaining entries, and read only those that wait for a retry.
		hasJustFilled := len(listedIDs) >= MaxListed && !query.onlyWaiting
		if hasJustFilled {
			c.listing.lastListedID = listedIDs[MaxListed-1]
			if err := c.loadUnlistedCounts(ctx); err != nil {
				return nil, err
			}
			query.onlyWaiting = true
		}
	}
}

// A parkedQuery selects a page of lockkeeper_parked, in the order of entry IDs.
type parkedQuery struct {
	afterID     int64
	onlyWaiting bool // only entries that wait for an automatic retry
}

func (c *Consumer) readParkedPage(ctx context.Context, query parkedQuery) ([]dialect.ParkedEntry, error) {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	return c.db.ListParked(ctx, c.job.Name, query.afterID, query.onlyWaiting)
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

// extendListing copies the entries that belong in the listing to Redis, and appends their IDs to listedIDs.
func (c *Consumer) extendListing(
	ctx context.Context, control ledger.Control, listedIDs []int64, page []dialect.ParkedEntry,
) ([]int64, error) {
	var copies []batch.Parking
	for _, entry := range page {
		// Operators see an entry that waits for a locked or missing row as backlog rather than as parked.
		if entry.Code == batch.CodeBusy {
			continue
		}
		if entry.Waits || len(listedIDs) < MaxListed {
			copies = append(copies, batch.ParkingOf(&entry))
			listedIDs = append(listedIDs, entry.ID)
		}
	}
	c.listing.copies = len(listedIDs)

	if err := c.addMissingCopies(ctx, control, copies); err != nil {
		return nil, err
	}
	return listedIDs, nil
}

// addMissingCopies adds the copies that Redis lacks. Existing ones keep their timestamps and attempt counts.
func (c *Consumer) addMissingCopies(ctx context.Context, control ledger.Control, wanted []batch.Parking) error {
	names := lists.Map(wanted, func(p batch.Parking) string { return p.Name() })
	existing, err := c.job.Ledger.GetParked(ctx, names)
	if err != nil {
		return err
	}

	// Both slices are in the same order. With wanted = [4 5 6] and existing = [4 6], entry 5 needs a copy.
	ack := ledger.NewParkingAck(control)
	for _, p := range wanted {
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

// loadUnlistedCounts asks the database how many parked entries of each mapping come after the last listed one.
func (c *Consumer) loadUnlistedCounts(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	counts, lastID, err := c.db.CountParked(ctx, c.job.Name, c.listing.lastListedID)
	if err != nil {
		return err
	}
	maps.Copy(c.listing.unlisted, counts)
	c.lastID = max(c.lastID, lastID)
	return nil
}
