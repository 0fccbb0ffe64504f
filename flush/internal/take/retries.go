package take

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// The retry.Queue holds only the schedule of parked entries, whose values are in lockkeeper_parked. Operator requests
// and waiting entries are queued, addRetries reads the due ones into a batch, and settleRetries reschedules those
// that the batch couldn't write.

// HasLockedRows reports whether entries wait for rows or tables that another transaction has locked.
func (c *Consumer) HasLockedRows() bool {
	hasLockedTable := len(c.slowChecks) > 0 // the likely reason for a check to time out
	return hasLockedTable || c.retries.Has(retry.LockedRow)
}

// HasMissingParents reports whether entries wait for their parent rows.
func (c *Consumer) HasMissingParents() bool { return c.retries.Has(retry.MissingParent) }

// queueRequest queues an operator's request to retry or drop a parked entry. A summary stands for all entries that
// aren't listed individually, so a request for one starts a sweep.
func (c *Consumer) queueRequest(request ledger.Request) {
	if request.ID != summaryID {
		c.retries.AddRequest(request)
		return
	}
	if !slices.ContainsFunc(c.sweeps, func(s *sweep) bool { return s.Request == request }) {
		c.sweeps = append(c.sweeps, &sweep{Request: request, afterID: request.ListedUpTo, lastID: c.lastID})
	}
}

// queueWaiting queues an entry from lockkeeper_parked that waits for an automatic retry.
func (c *Consumer) queueWaiting(record *dialect.ParkedEntry) {
	mapping := record.Mapping
	if r, _ := c.job.Routes.Match(record.Key); r != nil && len(r.Family) == 1 {
		mapping = r.Name // the only mapping of this Redis key, which may have been renamed since the entry was stored
	}
	c.retries.AddWaiting(record, mapping)
}

// addRetries reads the entries that are due from lockkeeper_parked, and adds them to a batch, oldest first.
func (c *Consumer) addRetries(ctx context.Context, b *batchBuilder) error {
	ids, err := c.chooseRetries(ctx, b)
	if err != nil {
		return err
	}
	if len(ids) == 0 && len(c.sweeps) > 0 {
		if err := c.advanceSweeps(ctx, b); err != nil { // queues the next page of each sweep
			return err
		}
		ids, err = c.chooseRetries(ctx, b)
		if err != nil {
			return err
		}
	}
	if len(ids) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	records, idsRead, err := c.db.ReadParked(ctx, c.job.Name, ids)
	if err != nil {
		return err
	}
	for _, record := range records {
		entry := c.retries.Get(record.ID)
		origin := &batch.Retry{IsDrop: entry.IsDrop, WasWaiting: entry.Reason.IsWaiting()}
		c.addTaken(b, nil /* look up the mapping */, batch.ItemOf(&record), &batch.Taken{ID: record.ID, Retry: origin})
	}
	convertTaken(b.lastChanges(len(records)))
	requests := c.retries.Start(&b.taken.Retries, ids[:idsRead]) // the rest exceeded the byte limit, and stay due
	b.taken.Requests = append(b.taken.Requests, requests...)
	if idsRead > 0 {
		b.taken.HasWork = true
	}
	return nil
}

// chooseRetries returns as many due entries as fit into the batch, skipping mappings that aren't ready.
func (c *Consumer) chooseRetries(ctx context.Context, b *batchBuilder) (ids []int64, err error) {
	now := time.Now()
	b.taken.Retries = c.retries.NewPlan(now)
	for _, id := range c.retries.Due(now) {
		entry := c.retries.Get(id)
		// Entries that keep failing share a quota per batch, so that they leave time for new entries.
		throttled := entry.IsThrottled(c.job.Routes)
		if throttled && !b.taken.Retries.HasQuota() {
			continue
		}
		r, _ := c.job.Routes.Match(entry.Key)
		if needsTable := r != nil && r.Take && !entry.IsDrop; needsTable {
			ready, err := c.ensureReady(ctx, b, r)
			if err != nil {
				return nil, err
			}
			if !ready {
				continue
			}
		}
		ids = append(ids, id)
		if throttled {
			b.taken.Retries.UseQuota()
		}
		if len(ids) == b.Size {
			break
		}
	}
	return ids, nil
}

// settleRetries updates the retry queue and the sweeps after a batch is written.
func (c *Consumer) settleRetries(taken *TakenBatch) {
	c.retries.Settle(&taken.Retries, len(taken.Parks), time.Now())
	c.sweeps = slices.DeleteFunc(c.sweeps, func(s *sweep) bool { return slices.Contains(taken.Requests, s.Request) })
}

func (c *Consumer) isQueued(id int64) bool { return c.retries.Get(id).Reason != retry.None }
