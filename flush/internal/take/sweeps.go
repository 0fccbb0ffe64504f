package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A sweep is an operator's request to retry or drop all parked entries that a summary represents
// (summaries.go). A retry also covers the listed entries, because more may have been listed since the
// operator looked.
type sweep struct {
	ledger.Request
	afterID   int64 // the last entry that was examined
	lastID    int64 // the newest entry when the request was read
	awaitsAck bool  // no entries are left, and an in-flight batch completes the request
}

// startSweep starts the sweep for a request, unless it is already running.
func (c *Consumer) startSweep(request ledger.Request) {
	for _, running := range c.sweeps {
		if running.Request == request {
			return
		}
	}
	c.sweeps = append(c.sweeps, &sweep{
		Request: request,
		afterID: request.ListedUpTo,
		lastID:  c.lastID,
	})
}

// advanceSweeps queues the next page of parked entries for each sweep that can make progress.
func (c *Consumer) advanceSweeps(ctx context.Context, b *batchBuilder) error {
	for _, s := range c.sweeps {
		if s.awaitsAck || c.sweepWaitsForResume(s) {
			continue
		}
		if err := c.advanceSweep(ctx, b, s); err != nil {
			return err
		}
	}
	return nil
}

// sweepWaitsForResume reports whether a sweep would retry the entries of a paused mapping.
func (c *Consumer) sweepWaitsForResume(s *sweep) bool {
	r := c.routeOf(s.Key)
	return !s.IsDrop && r != nil && c.isPaused(r)
}

func (c *Consumer) advanceSweep(ctx context.Context, b *batchBuilder, s *sweep) error {
	page, err := c.readParkedPage(ctx, parkedQuery{afterID: s.afterID})
	if err != nil {
		return err
	}
	b.taken.HasWork = true
	b.sweeping = true

	// The batch that queues the sweep's last entries doesn't complete the request. A later one does, when
	// it finds nothing left.
	if len(page) == 0 || s.afterID >= s.lastID {
		s.awaitsAck = true
		b.taken.Requests = append(b.taken.Requests, s.Request)
	}

	for _, record := range page {
		s.afterID = record.ID
		if c.sweepCovers(s, &record) && !c.isQueued(record.ID) {
			c.retries.AddRequest(ledger.Request{Key: record.Key, ID: record.ID, IsDrop: s.IsDrop})
		}
	}
	return nil
}

// sweepCovers reports whether a sweep applies to a record in lockkeeper_parked.
func (c *Consumer) sweepCovers(s *sweep, record *dialect.ParkedEntry) bool {
	if record.Waits {
		return false // the worker retries it automatically
	}
	if record.ID > s.lastID || c.summaryKey(record.Mapping) != s.Key {
		return false
	}
	// Like a request to retry all parked keys, a sweep doesn't retry entries that may already be written.
	inDoubt := record.Reason == ledger.ReasonRestored
	return s.IsDrop || !inDoubt
}
