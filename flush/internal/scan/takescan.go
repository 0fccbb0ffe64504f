package scan

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A takeScan is the active worker's scan of a take mapping. It passes the keys that it finds to the consumer, and ends
// when their items are written or parked. It writes no marks, so it can also drain a Redis that is out of memory.
type takeScan struct {
	mappingScan
	runner  *Runner
	tasks   []*take.Task // submitted and not yet finished
	began   time.Time
	shownAt time.Time // when the backlog was last reported
	found   int       // number of consumed items, plus keys that couldn't be consumed
	idle    int       // number of counters at 0, and streams without a new entry

	requested   bool  // an operator waits for the scan
	lastRequest int64 // the latest scan request when this scan began
}

// errSuperseded ends a slow take scan when an operator asks for a new one. If the new scan had to wait for the slow one,
// it would also cover all entries that have come meanwhile.
var errSuperseded = errors.New("an operator has asked for a new scan")

// These limits bound how far take scans run ahead of the consumer. They allow for three batches at a time: one being
// acknowledged, one being written and one being filled.
const (
	maxTasksAhead = 3      // per scan
	maxKeysAhead  = 15_000 // across all scans, although each scan may always have one task
)

// scanToTake runs a take scan. If an operator requested it, it also covers retries of parked entries and all staged
// batches.
func (t *Runner) scanToTake(ctx context.Context, r *route.Route, requested bool, finder *keyFinder) mappingScan {
	s := &takeScan{
		mappingScan: t.newMappingScan(r),
		runner:      t,
		began:       time.Now(),
		shownAt:     time.Now(),
		requested:   requested,
		lastRequest: t.lastRequest.Load(),
	}
	s.err = s.run(ctx, finder)
	if !errors.Is(s.err, errSuperseded) {
		t.Report.RecordBacklog(s.lastBacklog(ctx))
	}
	// Waiting for the consumer doesn't count as load on Redis, except for the share spent on idle items.
	if s.idle > 0 {
		s.waited = time.Duration(float64(s.waited) * float64(s.found) / float64(s.found+s.idle))
	}
	s.finish(s.began)
	return s.mappingScan
}

func (s *takeScan) run(ctx context.Context, finder *keyFinder) error {
	walkErr := finder.visitKeys(ctx, func(_ int, keys []string, _ float64) error {
		s.result.Keys += len(keys)
		return s.submit(ctx, take.NewTask(s.route, keys))
	})
	if err := s.joinTasks(ctx, s.acceptIncomplete(walkErr)); err != nil {
		return err
	}
	if s.requested && !s.incomplete {
		task := take.NewTask(s.route, nil)
		task.ChecksStagingLogs = true
		submitErr := s.submit(ctx, task)
		if err := s.joinTasks(ctx, submitErr); err != nil {
			return err
		}
	}
	return s.checkPattern(ctx)
}

// joinTasks waits for all submitted tasks, even if the scan has already failed. It returns earlier if that is non-nil,
// and otherwise any error from waiting.
func (s *takeScan) joinTasks(ctx context.Context, earlier error) error {
	err := s.awaitTasks(ctx, 0)
	if earlier != nil {
		return earlier
	}
	return err
}

// checkPattern flags a scan that found keys but no matching items. That suggests a wrong pattern, unless the pattern
// has matched before and everything has been consumed.
func (s *takeScan) checkPattern(ctx context.Context) error {
	if s.result.Keys == 0 || s.found+s.idle > 0 {
		return nil
	}
	c, err := s.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	s.result.NothingFits = !c.HasMatched(s.route.Name, s.route.Patterns)
	return nil
}

// submit passes a task to the consumer, and waits while the scan is too far ahead. The mappings that take keys by a
// pattern share maxKeysAhead equally.
func (s *takeScan) submit(ctx context.Context, task *take.Task) error {
	task.IsAwaited = s.requested
	s.tasks = append(s.tasks, task)
	s.runner.Consumer.Submit(task)
	s.runner.Wake()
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
			s.tasks = s.tasks[1:]
			s.found += task.Found
			s.idle += task.Idle
			s.result.Ignored += task.Ignored
			s.result.WhyIgnored = cmp.Or(s.result.WhyIgnored, task.WhyIgnored)
		case <-time.After(job.ControlInterval):
			if !s.requested && s.runner.lastRequest.Load() != s.lastRequest {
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
