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
	runner     *Runner
	tasks      []*take.Task // submitted and not yet finished
	began      time.Time
	reportedAt time.Time // when the backlog was last reported
	found      int       // number of consumed items, plus keys that couldn't be consumed
	idle       int       // number of counters at 0, and streams without a new entry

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
		reportedAt:  time.Now(),
		requested:   requested,
		lastRequest: t.lastRequest.Load(),
	}
	s.err = s.run(ctx, finder)
	if !errors.Is(s.err, errSuperseded) {
		t.Report.RecordBacklog(s.lastBacklog(ctx))
	}
	// The cooldown grows with the scan's duration minus s.waited. Checking idle items loads Redis without making
	// progress, so their share of the wait counts as work: if 90 of 100 items were idle, a tenth of s.waited remains.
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
		// A task without keys makes the consumer look for leftover staged batches in every hash slot.
		task := take.NewTask(s.route, nil)
		task.ChecksStagingLogs = true
		submitErr := s.submit(ctx, task)
		if err := s.joinTasks(ctx, submitErr); err != nil {
			return err
		}
	}
	return s.flagWrongPattern(ctx)
}

// joinTasks waits for all submitted tasks, even if the scan has already failed. It returns scanErr if that is non-nil,
// and otherwise any error from waiting.
func (s *takeScan) joinTasks(ctx context.Context, scanErr error) error {
	err := s.awaitTasks(ctx, 0)
	if scanErr != nil {
		return scanErr
	}
	return err
}

// flagWrongPattern flags a scan that found keys but no matching items. That suggests a wrong pattern, unless the pattern
// has matched before and everything has been consumed.
func (s *takeScan) flagWrongPattern(ctx context.Context) error {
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
	tasksInShare := maxKeysAhead / max(1, len(patterns)*task.Keys) // assumes that all tasks have as many keys as this one
	return s.awaitTasks(ctx, min(max(1, tasksInShare), maxTasksAhead))
}

// awaitTasks waits until at most n tasks are left.
func (s *takeScan) awaitTasks(ctx context.Context, n int) error {
	defer func(began time.Time) { s.waited += time.Since(began) }(time.Now())
	for len(s.tasks) > n {
		s.reportBacklog(ctx)
		task := s.tasks[0]
		select {
		case <-task.Done:
			s.tasks = s.tasks[1:]
			s.countTask(task)
		case <-time.After(job.ControlInterval):
			if s.isSuperseded() {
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

// isSuperseded reports whether a scan request has arrived during a scan that no command is waiting for.
func (s *takeScan) isSuperseded() bool {
	return !s.requested && s.runner.lastRequest.Load() != s.lastRequest
}

func (s *takeScan) countTask(task *take.Task) {
	s.found += task.Found
	s.idle += task.Idle
	s.result.Ignored += task.Ignored
	s.result.WhyIgnored = cmp.Or(s.result.WhyIgnored, task.WhyIgnored)
}

func (s *takeScan) withdrawTasks() {
	for _, task := range s.tasks {
		task.Withdraw()
	}
	s.tasks = nil
}
