package take

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// A sweep is an operator's request to retry or drop all parked entries that a summary represents (listing.go). A retry
// also covers the listed entries, because more may have been listed since the operator looked.
type sweep struct {
	ledger.Request
	afterID int64 // the last entry that was examined
	lastID  int64 // the newest entry when the request was read
	done    bool
}

// advanceSweeps queues the next page of parked entries for each sweep. A sweep is only marked as done when a later
// batch finds that it has no entries left.
func (c *Consumer) advanceSweeps(ctx context.Context, b *batchBuilder) error {
	for _, s := range c.sweeps {
		r, _ := c.job.Routes.Match(s.Key)
		waitsForResume := r != nil && !s.IsDrop && c.isPaused(r)
		if s.done || waitsForResume {
			continue
		}
		const onlyWaiting = false
		records, err := c.queryParkedTable(ctx, s.afterID, onlyWaiting)
		if err != nil {
			return err
		}
		b.taken.HasWork = true
		b.sweeping = true
		if len(records) == 0 || s.afterID >= s.lastID {
			s.done = true
			b.taken.Requests = append(b.taken.Requests, s.Request)
		}
		for _, record := range records {
			s.afterID = record.ID
			if c.sweepCovers(s, &record) && !c.isQueued(record.ID) {
				c.retries.AddRequest(ledger.Request{Key: record.Key, ID: record.ID, IsDrop: s.IsDrop})
			}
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
