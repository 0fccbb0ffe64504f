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

	ignoredTime time.Duration // the time that the consumer spent reading names that don't match
	firstSubmit time.Time     // when the first task was submitted
	firstStep   time.Time     // when the consumer began to work on it

	requested      bool  // an operator waits for the scan
	requestAtStart int64 // the latest scan request when this scan began
}

// errSuperseded ends a slow take scan when a command such as drain requests a scan. Only a scan that begins after the
// request can answer it. If the slow scan finished first, the command would also have to wait for all entries that
// arrived in the meantime.
var errSuperseded = errors.New("an operator has asked for a new scan")

// These limits bound how far take scans run ahead of the consumer. They allow for three batches at a time: one being
// acknowledged, one being written and one being filled.
const (
	maxTasksAhead = 3      // per scan
	maxKeysAhead  = 15_000 // across all scans, although each scan may always have one task
)

// scanToTake runs a take scan. If an operator requested it, it also covers retries of parked entries and all staged
// batches.
func (rn *Runner) scanToTake(ctx context.Context, r *route.Route, a *assignment) mappingScan {
	s := &takeScan{
		mappingScan:    rn.newMappingScan(r),
		runner:         rn,
		began:          time.Now(),
		reportedAt:     time.Now(),
		requested:      a.requested,
		requestAtStart: rn.lastRequest.Load(),
	}
	s.err = s.run(ctx, a.finder)

	if !errors.Is(s.err, errSuperseded) {
		rn.Report.RecordBacklog(s.remainingBacklog(ctx))
	}
	s.itemsLeft = s.idle + s.result.Ignored
	s.excludeIdleItemsFromWait()
	s.finish(s.began)
	return s.mappingScan
}

func (s *takeScan) run(ctx context.Context, finder *keyFinder) error {
	if err := s.consumeKeys(ctx, finder); err != nil {
		return err
	}
	if s.requested && !s.incomplete {
		if err := s.consumeStagedBatches(ctx); err != nil {
			return err
		}
	}
	return s.flagWrongPattern(ctx)
}

// consumeKeys submits a task for each chunk of keys, and waits for all of them, even if the walk fails.
func (s *takeScan) consumeKeys(ctx context.Context, finder *keyFinder) error {
	walkErr := finder.visitKeys(ctx, func(_ int, keys []string, _ float64) error {
		s.result.Keys += len(keys)
		return s.submit(ctx, take.NewTask(s.route, keys))
	})
	waitErr := s.awaitAllTasks(ctx)
	s.recordWalkEnd(walkErr)
	return cmp.Or(s.err, waitErr)
}

// consumeStagedBatches makes the consumer look for leftover staged batches in every hash slot, and waits for it. After
// a failed pass or a change of worker, they can hold unwritten entries that are no longer in the scanned keys.
func (s *takeScan) consumeStagedBatches(ctx context.Context) error {
	task := take.NewTask(s.route, nil)
	task.ChecksStagingLogs = true

	submitErr := s.submit(ctx, task)
	waitErr := s.awaitAllTasks(ctx)
	return cmp.Or(submitErr, waitErr)
}

// excludeIdleItemsFromWait reduces s.waited, the time spent waiting for the consumer, to the database's share of it.
// Idle and ignored items load only Redis, so they must not shorten the cooldown as database writes do. If the scan
// waited for 10 s and 90 of 100 items were idle, s.waited becomes 1 s.
//
// The wait for the consumer to start isn't reduced, because no item causes it. On a new cluster, it can take seconds.
func (s *takeScan) excludeIdleItemsFromWait() {
	s.waited = max(0, s.waited-s.ignoredTime)
	if s.idle == 0 {
		return
	}
	beforeStart := min(s.firstStep.Sub(s.firstSubmit), s.waited)
	foundShare := float64(s.found) / float64(s.found+s.idle)
	s.waited = beforeStart + time.Duration(float64(s.waited-beforeStart)*foundShare)
}

// flagWrongPattern sets NothingFits if the mapping has Redis keys, but no item in them has ever matched. This scan
// alone can't tell, because earlier scans may have consumed all matching items.
func (s *takeScan) flagWrongPattern(ctx context.Context) error {
	matchingItems := s.found + s.idle
	if s.result.Keys == 0 || matchingItems > 0 {
		return nil
	}
	control, err := s.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	s.result.NothingFits = !control.HasAnyMatched(s.route.Patterns)
	return nil
}

// submit passes a task to the consumer, and waits while the scan is too far ahead.
func (s *takeScan) submit(ctx context.Context, task *take.Task) error {
	s.firstSubmit = cmp.Or(s.firstSubmit, time.Now())
	task.IsAwaited = s.requested
	s.tasks = append(s.tasks, task)
	s.runner.Consumer.Submit(task)
	s.runner.Wake()

	return s.awaitTasks(ctx, s.maxPendingTasks(task.KeyCount))
}

// maxPendingTasks returns how many tasks of a given size the scan may leave pending. The mappings that take keys by a
// pattern share maxKeysAhead equally: with 3 mappings and 2,500 keys per task, each may have 2 tasks.
func (s *takeScan) maxPendingTasks(keysPerTask int) int {
	mappings := s.Job.Routes.Filter(func(r *route.Route) bool { return r.Take && !r.Mapper.Keys.IsFixed() })
	tasks := maxKeysAhead / max(1, len(mappings)*keysPerTask)
	return min(max(1, tasks), maxTasksAhead)
}

func (s *takeScan) awaitAllTasks(ctx context.Context) error { return s.awaitTasks(ctx, 0) }

// awaitTasks waits until at most maxPending tasks are left. Meanwhile, it reports the backlog and watches for a new
// scan request.
func (s *takeScan) awaitTasks(ctx context.Context, maxPending int) error {
	began := time.Now()
	defer func() { s.waited += time.Since(began) }()

	for len(s.tasks) > maxPending {
		s.reportBacklog(ctx)

		oldest := s.tasks[0]
		select {
		case <-oldest.Done:
			s.tasks = s.tasks[1:]
			s.countTask(oldest)
		case <-time.After(job.ControlInterval):
			if s.isSuperseded() {
				s.Job.Log.Info("restarting the scan because a command is waiting for the current entries",
					"table", s.route.Name)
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
	return !s.requested && s.runner.lastRequest.Load() != s.requestAtStart
}

func (s *takeScan) countTask(task *take.Task) {
	s.firstStep = cmp.Or(s.firstStep, task.FirstStepAt)
	s.found += task.Found
	s.hasConsumed = s.hasConsumed || task.Found > task.Reported
	s.untrimmed += task.Untrimmed
	s.idle += task.Idle
	s.ignoredTime += task.IgnoredTime
	s.result.Ignored += task.Ignored
	s.result.WhyIgnored = cmp.Or(s.result.WhyIgnored, task.WhyIgnored)
	s.result.Unreadable += task.Unreadable
	s.result.WhyUnreadable = cmp.Or(s.result.WhyUnreadable, task.WhyUnreadable)
}

func (s *takeScan) withdrawTasks() {
	for _, task := range s.tasks {
		task.Withdraw()
	}
	s.tasks = nil
}
