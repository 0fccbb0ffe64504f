package schedule

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/logging"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// ErrNoJob is returned when the named job is not in the schedule.
var ErrNoJob = errors.New("schedule: no such job")

// LockName returns the name of a job's lock.
func LockName(schedule, job string) string { return jobstore.LockName(schedule, job) }

// A Scheduler runs a schedule's jobs in coordination with the schedule's other schedulers. It is safe for
// concurrent use, but only one call to Run can be active at a time.
type Scheduler struct {
	*shared
	running atomic.Bool

	reloading   sync.Mutex             // serializes calls of Reload
	reloaded    chan struct{}          // wakes runJobs
	started     atomic.Pointer[jobSet] // the last set whose runners were started; other schedulers see this one
	reloadError atomic.Value           // a string; see SetReloadError

	observes bool // an observer, which has only the job names

	refreshed int // where refresh continues
}

// New returns a Scheduler for the given jobs, without contacting Redis. It validates cfg and the jobs, and
// returns all problems as a single error. A scheduler that is used only for queries can omit the jobs.
func New(locks *lockkeeper.Client, cfg Config, jobs ...Job) (*Scheduler, error) {
	return newScheduler(locks, cfg, jobs, Job.Check)
}

func newScheduler(locks *lockkeeper.Client, cfg Config, jobs []Job, check func(Job) error) (*Scheduler, error) {
	if locks == nil {
		return nil, errors.New("schedule: nil Client")
	}

	cfg = cfg.withDefaults(locks)
	s := &Scheduler{shared: newShared(locks, cfg), reloaded: make(chan struct{}, 1)}
	set, err := newJobSet(jobs, check, func(j Job) *runner { return newRunner(s.shared, j) })
	if err := errors.Join(cfg.check(), err); err != nil {
		return nil, err
	}

	s.set.Store(set)
	return s, nil
}

// jobs returns the current jobs.
func (s *Scheduler) jobs() []*runner { return s.set.Load().runners }

// forEach calls f concurrently for each job, so that the requests can be batched. It stops at the first error.
func (s *Scheduler) forEach(jobs []*runner, f func(i int, r *runner) error) error {
	return s.store.ForEach(len(jobs), func(i int) error { return f(i, jobs[i]) })
}

// job returns the named job, or nil.
func (s *Scheduler) job(name string) *runner { return s.set.Load().byName[name] }

// findJob returns the job that a caller has named, or an error that matches ErrNoJob.
func (s *Scheduler) findJob(name string) (*runner, error) {
	if r := s.job(name); r != nil {
		return r, nil
	}

	return nil, fmt.Errorf("%w: %q in %q", ErrNoJob, name, s.cfg.Name)
}

var errObserver = errors.New("schedule: an observer has no jobs to run")

// errRunning is returned by a second Run.
var errRunning = errors.New("schedule: the scheduler is already running")

// Run runs the jobs until ctx is canceled. It then cancels the runs in progress, waits for them to return,
// and resigns any leadership so that a standby can take over immediately.
//
// Run returns ctx's error, or a permanent error if the client is closed or Redis rejects a request at
// startup. On later errors, it waits and retries.
func (s *Scheduler) Run(ctx context.Context) error {
	if s.observes {
		return errObserver
	}

	if !s.running.CompareAndSwap(false, true) {
		return errRunning
	}

	defer s.running.Store(false)
	defer logging.Flush(context.WithoutCancel(ctx), s.cfg.Logger)

	work, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	var wg sync.WaitGroup
	startReports := sync.OnceFunc(func() {
		wg.Go(func() {
			_ = s.store.CheckTags(work) // the jobs wait for it and report its error; the process should not show up without them
			wg.Go(func() { s.checkEviction(work) })
			s.runHeartbeats(work)
		})
	})
	wg.Go(func() { s.runJobs(work, cancel, startReports) })
	wg.Go(func() { s.listen(work) })
	stopUploads := goUntilStopped(context.WithoutCancel(ctx), s.uploader.run) // runs may write output during shutdown
	wg.Wait()
	stopUploads()
	if err := ctx.Err(); err != nil {
		return err
	}

	return context.Cause(work)
}

// listen subscribes to operator requests. Without permission to subscribe, the scheduler relies on polling.
func (s *Scheduler) listen(ctx context.Context) {
	for failures := 0; ctx.Err() == nil; failures++ {
		err := s.store.Listen(ctx, func() {
			failures = 0
			s.isListening.Store(true)
			nudge(s.heartbeatNow)
			for _, r := range s.jobs() {
				nudge(r.wake) // a notification may have been missed
			}
		}, func(name string) {
			if r := s.set.Load().find(name); r != nil {
				nudge(r.wake)
				if r.awaited.Load() == nil { // a standby must track pauses and resumes too
					r.isStale.Store(true)
					nudge(s.changed)
				}
			}
		})
		s.isListening.Store(false)
		if jobstore.IsPermanent(err) && failures == 0 {
			s.cfg.Logger.Warn("can't subscribe; triggers and pauses are delayed by a few seconds", "schedule", s.cfg.Name, "error", err)
		}

		_ = sleep(ctx, backoff.Delay(failures)) // the loop checks ctx
	}
}
