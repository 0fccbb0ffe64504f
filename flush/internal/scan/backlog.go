package scan

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

// A take scan writes no marks, so the dirty set doesn't show how far behind it is. A long scan therefore reports its
// own estimate of the backlog.

// reportBacklog reports what a long take scan has left to do.
func (s *takeScan) reportBacklog(ctx context.Context) {
	if time.Since(s.reportedAt) < job.ControlInterval {
		return
	}
	s.reportedAt = time.Now()
	report := s.runner.Report
	name := s.route.Name
	keys := 0
	for _, task := range s.tasks {
		keys += task.Keys
	}
	backlog := Backlog{
		Table:   name,
		Entries: max(keys, s.countEntries(ctx)),
		Oldest:  max(time.Since(s.began), report.BacklogOf(name).Oldest),
	}
	report.RecordBacklog(backlog)
}

// lastBacklog returns what a take scan leaves for the next one. A key that refilled during a long scan still counts as
// behind. Otherwise, a growing queue would look healthy at the start of every scan.
func (s *takeScan) lastBacklog(ctx context.Context) Backlog {
	if time.Since(s.began) >= job.ControlInterval {
		left := s.countEntries(ctx) - s.result.Ignored
		hasFilledUp := 2*left > max(s.found, s.Job.Batch) // more than half of what the scan took, and of a batch
		if hasFilledUp {
			return Backlog{Table: s.route.Name, Entries: left, Oldest: time.Since(s.began)}
		}
	}
	return Backlog{Table: s.route.Name}
}

// countEntries returns the number of entries waiting in a mapping's single Redis key, such as a queue. It returns 0
// unless the key is fixed, is read in pages, and shrinks as its entries are consumed.
func (s *takeScan) countEntries(ctx context.Context) int {
	r := s.route
	if !r.Mapper.Keys.IsFixed() || !r.IsPaged || r.StaysWhenTaken() {
		return 0
	}
	page, _ := s.Job.Redis.ReadSize(ctx, r.Mapper.Type, r.Mapper.Keys.Key(nil)) // the passes report trouble with Redis
	return page.Size
}
