package operate

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A Triggered is the result of a trigger.
type Triggered struct {
	At      time.Time // of the request, by the Redis clock
	Warning string    // set if a one-off job will run twice
}

// Trigger requests an immediate run. If the job is running, it runs again afterwards.
func (s *Schedule) Trigger(ctx context.Context, job string, r schedule.Request) (Triggered, error) {
	status, err := s.Inspect(ctx)
	if err != nil {
		return Triggered{}, err
	}

	return s.trigger(ctx, status, job, r)
}

// TriggerOnce requests an immediate run, unless the job is already running or triggered.
func (s *Schedule) TriggerOnce(ctx context.Context, job string, r schedule.Request) (string, error) {
	status, err := s.Inspect(ctx)
	if err != nil {
		return "", err
	}

	switch j := status.FindJob(job); {
	case j == nil:
	case j.Running != nil:
		return "", refuse("%s is already running: started on %s %s ago", job, text.Line(j.Running.Who), text.Duration(status.Since(j.Running.Started)))
	case j.Request != nil:
		return "", refuse("%s was already triggered by %s %s ago", job, text.Line(j.Request.By), text.Duration(status.Since(j.Request.At)))
	}

	triggered, err := s.trigger(ctx, status, job, r)
	if err != nil {
		return "", err
	}

	if triggered.Warning != "" {
		return job + " was triggered; warning: " + triggered.Warning, nil
	}

	return job + " was triggered", nil
}

func (s *Schedule) trigger(ctx context.Context, status *monitor.Schedule, job string, r schedule.Request) (Triggered, error) {
	if len(status.Processes) == 0 { // otherwise the job would run when a scheduler next starts, perhaps a week later
		return Triggered{}, refuse("no scheduler is running %s, so %s can't run; start one: %s", status.Schedule, job, s.Command("run"))
	}

	if who, why := status.Unable(job); len(who) == len(status.Processes) {
		return Triggered{}, refuse("no host in schedule %s can run %s: %s", status.Schedule, job, text.Line(why))
	}

	var asked time.Time
	err := s.sendRequest(ctx, status, job, func() (err error) {
		asked, err = s.Scheduler.Trigger(ctx, job, r)
		return err
	})

	return Triggered{At: asked, Warning: warnOfSecondRun(status, job)}, err
}

// placeholderYears is how far ahead a one-off job's time stands for "never", in a job that only runs when triggered.
const placeholderYears = 50

// warnOfSecondRun returns a warning if a trigger adds to the unfinished tick of a one-off job, and otherwise "".
func warnOfSecondRun(status *monitor.Schedule, job string) string {
	j := status.FindJob(job)
	if j == nil || j.At.IsZero() || j.At.After(status.At.AddDate(placeholderYears, 0, 0)) {
		return ""
	}

	const twice = "this one-off job will run twice"
	at := text.Moment(j.At.In(status.Zone(j)), status.At)
	switch {
	case j.Current() != nil && !j.Current().Triggered:
		return twice + ", because its scheduled run has already started"
	case !j.Next.IsZero():
		return twice + ", because it is still scheduled for " + at + "; to skip that run, pause the job"
	case j.Paused != nil && j.At.After(status.At):
		return twice + " if it is resumed before " + at
	}

	return ""
}

// CancelTrigger withdraws a trigger whose run has not started. If c.Trigger is zero, it cancels whichever is waiting.
// Otherwise, it also succeeds if that trigger was already canceled, as after a double click or a client's retry.
func (s *Schedule) CancelTrigger(ctx context.Context, job string, c schedule.Cancellation) (string, error) {
	status, err := s.Inspect(ctx)
	if err != nil {
		return "", err
	}

	j := status.FindJob(job)
	if j != nil && j.Request != nil && c.Trigger.IsZero() {
		c.Trigger = j.Request.At
	}

	if j == nil || c.Trigger.IsZero() {
		return "", s.refuseCancellation(status, job, c.Trigger)
	}

	// Redis recognizes a repeated request. Sending it again also waits for replicas that didn't confirm the first one.
	err = sendConfirmed(ctx, s.Locks, schedule.LockName(status.Schedule, job), func() error {
		err := s.Scheduler.CancelTrigger(ctx, job, c)
		if errors.Is(err, schedule.ErrNoRun) {
			return s.refuseCancellation(status, job, c.Trigger)
		}

		return s.explain(err)
	})
	if err != nil {
		return "", err
	}

	if j.Request == nil || !c.Trigger.Equal(j.Request.At) {
		return "that run of " + job + " was already canceled" + s.mentionTrigger(status, job), nil
	}

	return fmt.Sprintf("canceled the run of %s that was triggered %s", job, triggeredBy(status, j.Request)), nil
}

// refuseCancellation explains why a trigger could not be canceled. status was read before the attempt.
func (s *Schedule) refuseCancellation(status *monitor.Schedule, job string, trigger time.Time) error {
	j := status.FindJob(job)
	switch {
	case j == nil, j.Request == nil && j.Current() == nil:
		return refuse("%s has no waiting trigger, so nothing was canceled", job)
	case j.Request == nil:
		return refuse("%s has no waiting trigger, so nothing was canceled; to stop its current run: %s",
			job, s.Command("stop", job))
	case !trigger.Equal(j.Request.At):
		return refuse("%s was triggered again %s, so nothing was canceled", job, triggeredBy(status, j.Request))
	}

	return refuse("%s has just started or was triggered again, so nothing was canceled; see %s", job, s.Command("ls"))
}

// mentionTrigger returns an extra line for a message if the job has a waiting trigger, and otherwise "".
func (s *Schedule) mentionTrigger(status *monitor.Schedule, job string) string {
	j := status.FindJob(job)
	if j == nil || j.Request == nil {
		return ""
	}

	return fmt.Sprintf("\n%s was triggered %s, and that run will still start; to cancel it: %s",
		job, triggeredBy(status, j.Request), s.Command("trigger --cancel", job))
}

// triggeredBy describes a request, as in "5m ago by ann (new prices)".
func triggeredBy(status *monitor.Schedule, r *schedule.Request) string {
	return text.Duration(status.Since(r.At)) + " ago" + Attribution(r.By, r.Reason)
}

// Attribution returns a trailing clause such as " by ann (new prices)". It omits the parts that are empty.
func Attribution(user, reason string) (clause string) {
	if user != "" {
		clause += " by " + text.Line(user)
	}

	if reason != "" {
		clause += " (" + text.Line(reason) + ")"
	}

	return clause
}
