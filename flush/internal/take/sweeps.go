package take

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A sweep carries out an operator's request to retry or drop a summary (summaries.go). It pages through
// lockkeeper_parked, and queues a request for each entry. If entries 1 to 10,000 are listed, and the summary stands
// for 10,001 to 12,000:
//
//   - A drop covers 10,001 to 12,000.
//   - A retry covers 1 to 12,000, because more entries may have been listed since the operator looked.
type sweep struct {
	ledger.Request
	afterID   int64 // the last entry that was examined
	lastID    int64 // the newest entry when the request was read
	awaitsAck bool  // no entries are left, and an in-flight batch completes the request
}

// startSweep starts the sweep for a request, unless it is already running.
func (c *Consumer) startSweep(request ledger.Request) {
	if slices.ContainsFunc(c.sweeps, func(running *sweep) bool { return running.Request == request }) {
		return
	}
	c.sweeps = append(c.sweeps, &sweep{
		Request: request,
		afterID: request.ListedUpTo, // 0 for a retry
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

	// Test this before afterID moves. The request must be completed by a later batch than the one that queues its
	// last entries.
	isFinished := len(page) == 0 || s.afterID >= s.lastID
	if isFinished {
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
	if record.ID > s.lastID {
		return false // newer than the request
	}
	if c.summaryKey(record.Mapping) != s.Key {
		return false
	}
	if inDoubt := record.Reason == ledger.ReasonRestored; inDoubt {
		return s.IsDrop // a retry could write it twice
	}
	return true
}
