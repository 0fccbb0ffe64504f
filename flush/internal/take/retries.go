package take

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// The retry.Queue holds only the schedule of parked entries, whose values are in lockkeeper_parked. Operator
// requests and waiting entries are queued, addRetries reads the due ones into a batch, and finishRetries
// reschedules those that the batch couldn't write.

// HasLockedRows reports whether entries wait for rows or tables that another transaction has locked. It ignores the
// paused mappings and those that share their Redis keys, whose entries aren't retried.
func (c *Consumer) HasLockedRows(paused map[string]bool) bool {
	locked := c.retries.MappingsWith(retry.LockedRow)

	// A mapping is checked against its table before its entries are consumed. slowChecks lists those whose check
	// timed out, probably because the table is locked.
	for mapping := range c.slowChecks {
		locked[mapping] = true
	}
	for _, r := range c.job.Routes {
		if !paused[r.Name] {
			continue
		}
		for _, member := range r.Family {
			delete(locked, member.Name)
		}
	}
	return len(locked) > 0
}

// HasMissingParents reports whether entries wait for their parent rows.
func (c *Consumer) HasMissingParents() bool { return c.retries.Has(retry.MissingParent) }

// loadRequests queues the operators' requests to retry or drop parked entries. A summary stands for all
// entries that aren't listed individually, so a request for one starts a sweep.
func (c *Consumer) loadRequests(ctx context.Context) error {
	requests, err := c.job.Ledger.ReadRequests(ctx)
	if err != nil {
		return err
	}
	for _, request := range requests {
		if request.ID == summaryID {
			c.startSweep(request)
		} else {
			c.retries.AddRequest(request)
		}
	}
	return nil
}

// queueWaiting queues an entry from lockkeeper_parked that waits for an automatic retry.
func (c *Consumer) queueWaiting(record *dialect.ParkedEntry) {
	// The mapping may have been renamed since the entry was stored. If the Redis key has only one mapping,
	// use its current name.
	mapping := record.Mapping
	if r := c.routeOf(record.Key); r != nil && len(r.Family) == 1 {
		mapping = r.Name
	}
	c.retries.AddWaiting(record, mapping)
}

// addRetries reads the entries that are due from lockkeeper_parked, and adds them to a batch, oldest first.
func (c *Consumer) addRetries(ctx context.Context, b *batchBuilder) error {
	ids, err := c.planRetries(ctx, b)
	if err != nil {
		return err
	}

	// Only when nothing else can be retried do the sweeps queue their next page of entries.
	if len(ids) == 0 && len(c.sweeps) > 0 {
		if err := c.advanceSweeps(ctx, b); err != nil {
			return err
		}
		ids, err = c.planRetries(ctx, b)
		if err != nil {
			return err
		}
	}

	if len(ids) == 0 {
		return nil
	}
	return c.startRetries(ctx, b, ids)
}

// planRetries gives the batch a new retry plan, and returns as many due entries as fit into the batch. The plan
// tracks the batch's quota, the retries that it carries out, and those that it schedules for later.
func (c *Consumer) planRetries(ctx context.Context, b *batchBuilder) (ids []int64, err error) {
	now := time.Now()
	b.taken.Retries = c.retries.NewPlan(now)
	plan := &b.taken.Retries

	for _, id := range c.retries.Due(now) {
		entry := c.retries.Get(id)

		// Entries that keep failing share a quota per batch, so that they leave time for new entries.
		throttled := entry.IsThrottled(c.job.Routes)
		if throttled && !plan.HasQuota() {
			continue
		}
		ready, err := c.ensureReadyForRetry(ctx, b, &entry)
		if err != nil {
			return nil, err
		}
		if !ready {
			continue
		}

		ids = append(ids, id)
		if throttled {
			plan.UseQuota()
		}
		if len(ids) == b.Size {
			break
		}
	}
	return ids, nil
}

// ensureReadyForRetry reports whether an entry's mapping has passed its check and isn't paused, and runs that
// check if necessary. An entry that is being dropped, or has no take mapping, isn't written to a mapping's table
// and is always ready.
func (c *Consumer) ensureReadyForRetry(ctx context.Context, b *batchBuilder, entry *retry.Entry) (bool, error) {
	r := c.routeOf(entry.Key)
	if entry.IsDrop || r == nil || !r.Take {
		return true, nil
	}
	return c.ensureReady(ctx, b, r)
}

// startRetries reads entries from lockkeeper_parked into the batch, and tells the queue that they are in
// flight.
func (c *Consumer) startRetries(ctx context.Context, b *batchBuilder, ids []int64) error {
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	records, idsCovered, err := c.db.ReadParked(ctx, c.job.Name, ids)
	if err != nil {
		return err
	}

	for _, record := range records {
		entry := c.retries.Get(record.ID)
		item := batch.ItemOf(&record)
		taken := &batch.Taken{ID: record.ID, IsRetry: true, WasWaiting: entry.Reason.IsWaiting()}
		b.addChange(c.routeOf(item.Key), item, taken)
		if entry.IsDrop {
			retry.Apply(&b.lastChanges(1)[0], retry.DropRequested, retry.Facts{})
		}
	}
	// Convert the values of the changes that were just added into rows.
	convertTaken(b.lastChanges(len(records)))

	// ReadParked stops at a byte limit. The entries that it didn't reach stay due. idsCovered can exceed
	// len(records), because it includes the IDs that aren't in the table.
	requests := c.retries.Start(&b.taken.Retries, ids[:idsCovered])
	b.taken.Requests = append(b.taken.Requests, requests...)
	if idsCovered > 0 {
		b.taken.HasWork = true
	}
	return nil
}

// finishRetries updates the retry queue and the sweeps after a batch is written.
func (c *Consumer) finishRetries(taken *TakenBatch) {
	c.retries.Finish(&taken.Retries, len(taken.Parks), time.Now())

	// taken.Requests lists the requests that the batch completes. A sweep adds its own once it has no entries left.
	c.sweeps = slices.DeleteFunc(c.sweeps, func(s *sweep) bool {
		return slices.Contains(taken.Requests, s.Request)
	})
}

func (c *Consumer) isQueued(id int64) bool { return c.retries.Get(id).Reason != retry.None }
