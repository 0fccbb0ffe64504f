package scan

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A takeScan is the scan of a mapping with Take by the active process. It passes the keys that it finds to the consumer,
// and ends when their items are written or parked. It needs no marks, so it also empties a Redis that is full.
type takeScan struct {
	tableScan
	term    *Term
	tasks   []*take.Task // that have not ended
	began   time.Time
	shownAt time.Time
	found   int // items that were taken, and keys that could not be
	idle    int // counters at 0, and streams without a new entry

	requested   bool  // an operator waits for the scan
	lastRequest int64 // Term.lastRequest at its beginning
}

// errSuperseded ends a slow take scan when an operator asks for a new one. If the new scan had to wait for the slow one,
// it would also cover all entries that have come meanwhile.
var errSuperseded = errors.New("an operator has asked for a new scan")

// These limits say how far take scans get ahead of the consumer: enough for the batch that is acknowledged, the one that is
// written, and the one that is filled.
const (
	maxTasksAhead = 3      // of one scan
	maxKeysAhead  = 15_000 // of all scans, although each may have one task
)

// scanToTake makes a take scan. One that an operator waits for also covers parked entries to retry, and all staged batches.
func (t *Term) scanToTake(ctx context.Context, r *route.Route, requested bool, finder *keyFinder) tableScan {
	j := t.Job
	s := &takeScan{tableScan: tableScan{Finder: t.Finder, route: r, result: Result{Table: r.Name}}, term: t, began: time.Now(), shownAt: time.Now()}
	s.requested, s.lastRequest = requested, t.lastRequest.Load()
	err := finder.visitKeys(ctx, func(_ int, keys []string, _ float64) error {
		s.result.Keys += len(keys)
		return s.submit(ctx, take.NewTask(r, keys))
	})
	err = cmp.Or(s.acceptIncomplete(err), s.awaitTasks(ctx, 0))
	if err == nil && requested && !s.incomplete {
		task := take.NewTask(r, nil)
		task.ChecksStagingLogs = true
		err = cmp.Or(s.submit(ctx, task), s.awaitTasks(ctx, 0))
	}
	// Keys without a fitting item suggest a wrong pattern, unless the pattern has matched before and all is taken.
	hasKeysWithoutItems := s.result.Keys > 0 && s.found+s.idle == 0
	if err == nil && hasKeysWithoutItems {
		var c ledger.Control
		c, err = j.Ledger.ReadControl(ctx)
		s.result.NothingFits = err == nil && !c.HasFit(r.Name, r.Patterns)
	}
	if !errors.Is(err, errSuperseded) {
		t.Report.RecordBacklog(s.lastBacklog(ctx))
	}
	// The wait for the consumer does not count as a load on Redis, except for the share that went into idle items.
	if s.idle > 0 {
		s.waited = time.Duration(float64(s.waited) * float64(s.found) / float64(s.found+s.idle))
	}
	s.err = err
	s.finish(s.began)
	return s.tableScan
}

// submit passes a task to the consumer, and waits while the scan is too far ahead. The mappings that take keys by a
// pattern share maxKeysAhead equally.
func (s *takeScan) submit(ctx context.Context, task *take.Task) error {
	task.IsAwaited = s.requested
	s.tasks = append(s.tasks, task)
	s.term.Consumer.Submit(task)
	s.term.Wake()
	patterns := s.Job.Routes.Filter(func(r *route.Route) bool { return r.Take && !r.Mapper.Keys.IsFixed() })
	tasksInShare := maxKeysAhead / max(1, len(patterns)*task.Keys)
	return s.awaitTasks(ctx, min(max(1, tasksInShare), maxTasksAhead))
}

// awaitTasks waits until at most n tasks are left.
func (s *takeScan) awaitTasks(ctx context.Context, n int) error {
	defer func(began time.Time) { s.waited += time.Since(began) }(time.Now())
	for len(s.tasks) > n {
		s.showBacklog(ctx)
		task := s.tasks[0]
		select {
		case <-task.Done:
			s.tasks, s.found = s.tasks[1:], s.found+task.Found
			s.idle += task.Idle
			s.result.Ignored, s.result.WhyIgnored = s.result.Ignored+task.Ignored, cmp.Or(s.result.WhyIgnored, task.WhyIgnored)
		case <-time.After(job.ControlInterval):
			if !s.requested && s.term.lastRequest.Load() != s.lastRequest {
				s.Job.Log.Info("scan begins again, because a command waits for the present entries", "table", s.route.Name)
				s.withdrawTasks()
				return errSuperseded
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

func (s *takeScan) withdrawTasks() {
	for _, task := range s.tasks {
		task.Withdraw()
	}
	s.tasks = nil
}

// showBacklog reports what a long take scan has left to do.
func (s *takeScan) showBacklog(ctx context.Context) {
	if time.Since(s.shownAt) < job.ControlInterval {
		return
	}
	s.shownAt = time.Now()
	report, name := s.term.Report, s.route.Name
	keys := 0
	for _, task := range s.tasks {
		keys += task.Keys
	}
	backlog := Backlog{Table: name, Entries: max(keys, s.countEntries(ctx)), Oldest: max(time.Since(s.began), report.BacklogOf(name).Oldest)}
	report.RecordBacklog(backlog)
}

// lastBacklog returns what a take scan leaves to the next one. A key that has filled up again during a long take scan is
// still behind: otherwise a queue that grows would look well whenever a take scan begins.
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

// countEntries returns the number of entries in a fixed key that loses them when they are taken, and 0 for other mappings.
func (s *takeScan) countEntries(ctx context.Context) int {
	r := s.route
	if !r.Mapper.Keys.IsFixed() || !r.IsPaged || r.StaysWhenTaken() {
		return 0
	}
	page, _ := s.Job.Redis.ReadSize(ctx, r.Mapper.Type, r.Mapper.Keys.Key(nil)) // the passes report trouble with Redis
	return page.Size
}
