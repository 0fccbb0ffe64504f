package monitor

import (
	"cmp"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// JobStatus returns the status of a scheduled job. It sends no request, so call ReadRecentRuns first.
func (c *Collector) JobStatus(j ScheduledJob) Status {
	state := j.Schedule.mainState(j.Job.Name)
	return j.status(state, c.recentHistory(j), c.record.ageOf(j.subject(), state.Name))
}

// BriefStatus is like Collector.JobStatus without a history. Mark and Word are the same, but Since may be empty.
func (j ScheduledJob) BriefStatus() Status {
	return j.status(j.Schedule.mainState(j.Job.Name), history{}, Age{})
}

// AwaitsRetry reports whether the job's last attempt failed, and the next one hasn't started. That fails no check.
func (j ScheduledJob) AwaitsRetry() bool { return !j.Job.Retry.IsZero() && j.Job.Running == nil }

// status describes the job's main state. seen is how long the collector has seen the job in that state.
func (j ScheduledJob) status(state State, h history, seen Age) Status {
	runs := h.runs
	age := cmp.Or(state.age, seen)
	switch state.Name {
	case StateOK:
		status := j.healthyStatus(j.healthyAge(h, seen), runs)
		status.State = StateOK
		return status
	case StateFailed: // only the history shows when the failures began
		age = j.failingAge(runs)
	case StateNoProcess: // the state belongs to the schedule, but each job has its own age
		age = Age{Duration: j.Schedule.Since(j.Job.Seen)}
	}

	s := state.status(age)
	if state.traits().citesSuccess {
		s.addDetail(j.lastSuccess(runs))
	}

	if p := j.Job.Paused; p != nil && state.Name != StateJobPaused {
		s.addDetail("paused " + pauseDetail(p.By, p.Reason))
	}

	return s
}

// healthyStatus returns the status of a job that no state applies to.
func (j ScheduledJob) healthyStatus(age Age, runs []schedule.Run) Status {
	job := j.Job
	hasSucceeded := job.Latest != nil && job.Latest.Outcome == schedule.OK
	before := ""
	if hasSucceeded {
		before = strings.TrimSpace("OK " + age.phrase())
	}

	switch {
	case job.Waiting:
		return Status{Mark: MarkRun, Word: "waiting", Detail: before}
	case job.Running != nil:
		elapsed := text.Span(j.Schedule.Since(job.Running.Started))
		return Status{Mark: MarkRun, Word: "running", Since: "for " + elapsed, Detail: before}
	case !job.Retry.IsZero():
		detail := lastFailure(job) + "; " + j.lastSuccess(runs)
		return Status{Mark: MarkNote, Word: "retrying", Since: text.Countdown(job.Retry, j.Schedule.At), Detail: detail}
	case hasSucceeded:
		return Status{Mark: MarkGood, Word: "OK", Since: age.phrase()}
	case job.Latest != nil: // the next leader is about to replace the run, so it doesn't count as failed
		return Status{Mark: MarkRun, Word: "restarting", Detail: j.lastSuccess(runs)}
	case job.Done:
		return Status{Word: "done", Detail: "Redis has no record of its result"}
	}

	return Status{Word: "no runs yet"}
}

func (j ScheduledJob) lastSuccess(runs []schedule.Run) string {
	switch {
	case j.Job.Succeeded != nil:
		return "last success " + j.Schedule.ago(j.Job.Succeeded.Ended)
	case len(runs) >= MaxRecentRuns:
		return "no recent success"
	}

	return "no successful run yet"
}

func lastFailure(j *schedule.JobStatus) string {
	run := j.LastRun()
	if !run.IsEndKnown() {
		return "its scheduler died or lost the lock"
	}

	return cmp.Or(failureReason(run), string(run.Outcome))
}

// failureReason returns the first line of a run's error, without color codes.
func failureReason(run *schedule.Run) string {
	reason, _, _ := strings.Cut(run.Error, "\n")
	return text.Line(StripColors(reason))
}

func (s *Schedule) ago(t time.Time) string {
	if t.IsZero() {
		return ""
	}

	return text.Span(s.Since(t)) + " ago"
}
