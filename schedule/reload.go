package schedule

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// A reload is a rolling deploy inside one process. An edited job gets a new runner, which joins the job as a new
// scheduler would, while the old runner finishes its run. The job's lock and its state in Redis keep the two apart.

// errRetired stops a runner whose job was edited or removed.
var errRetired = errors.New("schedule: a reload has replaced or removed the job")

// Reload replaces the scheduler's jobs, before or during Run. It validates them as New does, and keeps the old jobs if it
// returns an error. Status reports that error until a reload succeeds. Reload does not wait for Redis or for runs.
//
// A run in progress finishes with its old definition, including retries, and keeps its lock. Otherwise, a reload has
// the same effect as a rolling deploy.
//
// Functions can't be compared, so a job whose other fields are unchanged keeps its old Run, Able and Ended. Change
// Job.Detail to replace them.
func (s *Scheduler) Reload(jobs ...Job) error {
	if s.observes {
		return errObserver
	}

	s.reloading.Lock()
	defer s.reloading.Unlock()

	set, err := newJobSet(jobs, Job.Check, s.runnerAfterReload)
	s.SetReloadError(err)
	if err != nil {
		return err
	}

	set.changedAt = s.cfg.Now()
	if old := s.set.Load(); old.hash == set.hash {
		set.changedAt = old.changedAt
	}

	s.set.Store(set)
	nudge(s.reloaded)
	return nil
}

// SetReloadError records a failure to load new jobs, such as an unreadable config file. Status reports it on every host
// as Member.ReloadError, so its text must not contain secrets. A nil error or a successful Reload clears it.
func (s *Scheduler) SetReloadError(err error) {
	text := truncateError(err)
	if previous, _ := s.reloadError.Swap(text).(string); previous != text {
		nudge(s.heartbeatNow) // report it immediately
	}
}

// runnerAfterReload returns the current runner of an unchanged job, and otherwise a new one.
func (s *Scheduler) runnerAfterReload(j Job) *runner {
	old := s.job(j.Name)
	if old != nil && old.hasSettingsOf(j) {
		return old
	}

	r := newRunner(s.shared, j)
	r.isReloaded = s.running.Load()
	if old != nil && j.When != nil && old.When.String() == j.When.String() {
		r.memory = old.memory // Redis may be down right now, and come back without the last tick or pause
		r.skips = old.skips
		r.joined.Store(old.joined.Load())
	}

	return r
}

// runJobs keeps one goroutine running for each current job until ctx is canceled, and then waits for them. It calls
// started whenever it has started a set of jobs, and fail with an error that must stop the scheduler.
func (s *Scheduler) runJobs(ctx context.Context, fail func(error), started func()) {
	var wg sync.WaitGroup
	defer wg.Wait()

	active := make(map[*runner]context.CancelFunc)
	for ctx.Err() == nil {
		set := s.set.Load()
		for r, cancel := range active {
			if set.byName[r.Name] == r {
				continue
			}

			delete(active, r)
			wg.Go(func() {
				r.awaitIdle(ctx)
				cancel()
			})
		}

		if err := s.skipAbsentTicks(ctx, set); isOutage(err) { // the runners report any other error
			_ = backoff.Sleep(ctx, startRetry, s.reloaded) // the loop checks ctx
			continue
		}

		for _, r := range set.runners {
			if active[r] != nil {
				continue
			}

			jobCtx, cancel := context.WithCancel(ctx)
			active[r] = cancel
			wg.Go(func() {
				if err := r.run(jobCtx); err != nil {
					fail(err)
				}
			})
		}

		if previous := s.started.Swap(set); previous != nil {
			nudge(s.heartbeatNow) // report the new set immediately
		}

		started()
		select {
		case <-s.reloaded:
		case <-ctx.Done():
		}
	}
}

// startRetry is the delay between attempts to start new jobs while Redis is down.
const startRetry = 500 * time.Millisecond

// isRetired reports whether a reload has replaced or removed the job.
func (r *runner) isRetired() bool { return r.set.Load().byName[r.Name] != r }

// awaitIdle waits until a retired runner has finished its run. Such a runner gets no messages, so awaitIdle makes it
// poll for stop requests.
func (r *runner) awaitIdle(ctx context.Context) {
	for r.isBusy.Load() {
		nudge(r.wake)
		if sleep(ctx, stopPoll) != nil {
			return
		}
	}
}
