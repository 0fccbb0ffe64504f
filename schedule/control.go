package schedule

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A Pause records who paused a job, when and why. See [Scheduler.Pause].
type Pause struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`
}

// A Request is a manual trigger for one extra run of a job. See [Scheduler.Trigger].
type Request struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at"`
}

// Trigger requests one run of a job as soon as possible, even if the job is paused, and returns without
// waiting for it. The result is the time of the request on the Redis clock, which becomes the run's
// Scheduled time.
//
// The request reaches a scheduler immediately or within seconds, and Job.MinHold still applies. A new
// request replaces one that is still pending. A triggered run happens at most once: it is not rerun if its
// scheduler crashes.
func (s *Scheduler) Trigger(ctx context.Context, job string, r Request) (time.Time, error) {
	if _, err := s.findJob(job); err != nil {
		return time.Time{}, err
	}

	return s.store.Trigger(ctx, job, jobstore.Request(r))
}

// A Cancellation withdraws a [Request], and records who did so and why. See [Scheduler.CancelTrigger].
type Cancellation struct {
	// Trigger identifies the request. It is the result of Scheduler.Trigger, or At of JobStatus.Request.
	Trigger time.Time

	Reason string
	By     string
}

// CancelTrigger withdraws a request from [Scheduler.Trigger] whose run has not started, such as one that is waiting
// for a semaphore slot. The job's ticks, a run in progress and later requests are unaffected. It is safe to retry.
//
// The error matches [ErrNoRun] if the request is not pending, because its run has started or a later request has
// replaced it.
func (s *Scheduler) CancelTrigger(ctx context.Context, job string, c Cancellation) error {
	if _, err := s.findJob(job); err != nil {
		return err
	}

	if c.Trigger.IsZero() {
		return errors.New("schedule: CancelTrigger requires Cancellation.Trigger")
	}

	isCanceled, err := s.store.CancelTrigger(ctx, job, jobstore.Cancellation(c))
	if err != nil {
		return err
	}

	if !isCanceled {
		return fmt.Errorf("%w: that trigger of %q is not pending", ErrNoRun, job)
	}

	return nil
}

// LastCancellation returns the record of a job's most recently canceled trigger, or the zero value if there is none.
// It tells a caller that is waiting for a triggered run that the run won't start.
func (s *Scheduler) LastCancellation(ctx context.Context, job string) (Cancellation, error) {
	if _, err := s.findJob(job); err != nil {
		return Cancellation{}, err
	}

	c, err := s.store.LastCancellation(ctx, job)
	return Cancellation(c), err
}

// Pause suspends a job's ticks on all hosts until [Scheduler.Resume] is called. It takes effect within
// seconds, and does not interrupt a run in progress. The pause expires if no scheduler runs the schedule for
// 90 days.
func (s *Scheduler) Pause(ctx context.Context, job string, p Pause) error {
	if _, err := s.findJob(job); err != nil {
		return err
	}

	if p.Since.IsZero() {
		p.Since = s.cfg.Now()
	}

	p.Since = p.Since.UTC().Truncate(time.Millisecond)
	return s.store.Pause(ctx, job, jobstore.Pause(p))
}

// Resume resumes a paused job, without catching up on ticks that fell within the pause. It has no effect if
// the job is not paused.
func (s *Scheduler) Resume(ctx context.Context, job string) error {
	if _, err := s.findJob(job); err != nil {
		return err
	}

	return s.store.Resume(ctx, job)
}

// Forget deletes the recorded ticks, pauses, requests, history and output of this scheduler's jobs from
// Redis. It does not delete locks that are held.
//
// Use it for retired jobs. A scheduler that still runs one of them restores its last known tick, as it would
// after data loss.
func (s *Scheduler) Forget(ctx context.Context) error {
	return s.forEach(s.jobs(), func(_ int, r *runner) error { return s.store.Forget(ctx, r.Name) })
}

// Stop asks the scheduler that is executing a run to stop it, and returns without waiting. The run argument
// is the ID of any of the run's attempts; see [JobStatus.Current].
//
// That scheduler receives the request immediately or within seconds, and cancels the run's context with a
// [StopError]. The run is not retried, and no leader reruns it, even if its scheduler crashes. The history
// records stop.By and stop.Reason. The job's other ticks and triggers are unaffected.
//
// The error matches [ErrNoRun] if the run has already ended, and Stop then has no effect.
func (s *Scheduler) Stop(ctx context.Context, job, run string, stop Stop) error {
	r, err := s.findJob(job)
	if err != nil {
		return err
	}

	if run == "" {
		return fmt.Errorf("%w: Stop requires a run ID", ErrNoRun)
	}

	meant, err := r.findRun(ctx, run)
	if err != nil {
		return err
	}

	err = s.store.Stop(ctx, job, meant, jobstore.Stop(stop), stop.String())
	if errors.Is(err, jobstore.ErrRunEnded) {
		return fmt.Errorf("%w: run %s of %q has already ended", ErrNoRun, run, job)
	}

	return err
}
