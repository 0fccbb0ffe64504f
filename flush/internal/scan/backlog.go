package scan

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

// A take scan writes no marks, so the dirty set doesn't show how far behind it is. A long scan therefore reports its
// own estimate of the backlog.

// reportBacklog reports what a running take scan has left to do, at most once per job.ControlInterval.
func (s *takeScan) reportBacklog(ctx context.Context) {
	if time.Since(s.reportedAt) < job.ControlInterval {
		return
	}
	s.reportedAt = time.Now()

	pendingKeys := 0
	for _, task := range s.tasks {
		pendingKeys += task.KeyCount
	}
	pendingEntries := s.countEntries(ctx)

	// The previous scan may have left entries behind, so the backlog can be older than this scan.
	elapsed := time.Since(s.began)
	previous := s.runner.Report.BacklogOf(s.route.Name)
	s.runner.Report.RecordBacklog(Backlog{
		Table:   s.route.Name,
		Entries: max(pendingKeys, pendingEntries),
		Oldest:  max(elapsed, previous.Oldest),
	})
}

// remainingBacklog returns what a finished take scan leaves for the next one, which is normally nothing. A queue that
// refilled during a long scan is reported, or a growing queue would look healthy at the start of every scan.
func (s *takeScan) remainingBacklog(ctx context.Context) Backlog {
	backlog := Backlog{Table: s.route.Name}
	if time.Since(s.began) < job.ControlInterval {
		return backlog
	}

	// After a scan that consumed 10,000 entries, a queue has refilled if it holds more than 5,000.
	refillThreshold := max(s.found, s.Job.Batch) / 2
	remaining := s.countEntries(ctx) - s.result.Ignored
	if remaining > refillThreshold {
		backlog.Entries = remaining
		backlog.Oldest = time.Since(s.began)
	}
	return backlog
}

// countEntries returns the number of entries waiting in a mapping's single Redis key, such as a queue. It returns 0
// unless the key is fixed, is read in pages, and shrinks as its entries are consumed.
func (s *takeScan) countEntries(ctx context.Context) int {
	r := s.route
	sizeShowsBacklog := r.Mapper.Keys.IsFixed() && r.IsPaged && !r.StaysWhenTaken()
	if !sizeShowsBacklog {
		return 0
	}

	// The error is ignored because the worker's passes already report trouble with Redis.
	fixedKey := r.Mapper.Keys.Key(nil)
	page, _ := s.Job.Redis.ReadSize(ctx, r.Mapper.Type, fixedKey)
	return page.Size
}
