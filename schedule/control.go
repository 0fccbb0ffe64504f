package schedule

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A Pause stops the ticks of a job.
type Pause struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	Since  time.Time `json:"since"`
}

// A Request asks for one run of a job, in addition to its ticks.
type Request struct {
	Reason string    `json:"reason,omitempty"`
	By     string    `json:"by,omitempty"`
	At     time.Time `json:"at"`
}

// Trigger asks for one run of a job as soon as possible, even if the job is paused. It does not wait for
// the run. The process that runs the job hears of the request at once, or within seconds, and keeps
// MinHold. The run happens at most once: if its process dies during the run, it is not repeated. Of
// several requests that no process has taken yet, only the latest counts. Trigger returns the time of the
// request by the server's clock, which is the run's Scheduled.
func (s *Scheduler) Trigger(ctx context.Context, job string, r Request) (time.Time, error) {
	if _, err := s.findJob(job); err != nil {
		return time.Time{}, err
	}
	return s.store.Trigger(ctx, job, jobstore.Request(r))
}

// Pause stops the ticks of a job on all machines, within seconds, until Resume. A run in progress
// continues. Redis forgets a pause if no process has run the schedule for 90 days.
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

// Resume ends the pause of a job. Ticks during the pause are not caught up. Resuming a job that is not
// paused changes nothing.
func (s *Scheduler) Resume(ctx context.Context, job string) error {
	if _, err := s.findJob(job); err != nil {
		return err
	}
	return s.store.Resume(ctx, job)
}

// Forget deletes what Redis has of the jobs of this scheduler: their ticks, pauses, requests, histories and output.
// It is for jobs that no process runs any more. A process that does run one reports the last tick that it
// knows, as after a loss of data. Locks that are held stay.
func (s *Scheduler) Forget(ctx context.Context) error {
	return s.forEach(s.jobs(), func(_ int, r *runner) error { return s.store.Forget(ctx, r.Name) })
}

// Stop asks the process that has a run to end it, and does not wait for that. run is the ID of any attempt
// of the run, see JobStatus.Current. The process hears of the request at once, or within seconds, and ends
// the context of the run with a StopError. No further attempt begins, and no leader repeats the run, even
// if its process dies. Other ticks and requests of the job run as usual. The history names By and Reason.
//
// The error matches ErrNoRun if that run is over, and ErrUnstoppable if its process can't hear the request.
// Nothing has changed then.
func (s *Scheduler) Stop(ctx context.Context, job, run string, stop Stop) error {
	r, err := s.findJob(job)
	if err != nil {
		return err
	}
	if run == "" {
		return fmt.Errorf("%w: Stop needs the ID of a run", ErrNoRun)
	}
	meant, err := r.findRun(ctx, run)
	if err != nil {
		return err
	}
	err = s.store.Stop(ctx, job, meant, jobstore.Stop(stop), stop.String())
	switch {
	case errors.Is(err, jobstore.ErrOver):
		return fmt.Errorf("%w: the run %s of %q is over", ErrNoRun, run, job)
	case errors.Is(err, jobstore.ErrDeaf):
		return fmt.Errorf("%w: %s", ErrUnstoppable, meant.Who)
	}
	return err
}
