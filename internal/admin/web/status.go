package web

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/text"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// A status is the one thing that matters most about a job, as in "failing for 5m". It is the data for the "status"
// template.
type status struct {
	Mark   string // see mark; empty for a job that has nothing to report
	Word   string
	Since  string // completes Word; empty if the time is unknown
	Detail string
}

// A jobFacts is what the status of a scheduled job is derived from.
type jobFacts struct {
	monitor.ScheduledJob
	condition monitor.Condition
	runs      []schedule.Run // newest first
}

func (f *jobFacts) status() status {
	if f.condition.Name == monitor.StateOK {
		return f.healthyStatus()
	}

	j := f.Job
	s := status{Mark: markOf(f.condition.State), Word: strings.ToLower(f.condition.Name), Since: lasting(f.condition.Age)}
	switch f.condition.Name {
	case monitor.StateFailed:
		s.Word, s.Since, s.Detail = "failing", lasting(f.streak()), f.lastFailure()+"; "+f.lastSuccess()
	case monitor.StateLate:
		s.Word, s.Detail = "late", f.lastSuccess()
		if !j.At.IsZero() {
			s.Since = "by " + span(f.Schedule.Since(j.At))
		}
	case monitor.StateMissed:
		s.Word, s.Since, s.Detail = "missed", f.ago(j.At), "was due "+moment(j.At.In(f.Schedule.Zone(j)))
	case monitor.StateJobPaused:
		s.Word, s.Since = "paused", f.ago(j.Paused.Since)
		s.Detail = pausedBy(j.Paused.By, j.Paused.Reason)
	case monitor.StateNoProcess:
		s.Word, s.Since = "no scheduler", lasting(monitor.Age{Duration: f.Schedule.Since(j.Seen)})
	case monitor.StateForeign:
		s.Word, s.Detail = "blocked", "another program holds its lock"
	case monitor.StateUnable:
		who, why := f.Schedule.Unable(j.Name)
		s.Word, s.Detail = "can't run", text.Line("on "+strings.Join(who, " and ")+": "+why)
		if !f.condition.Fails {
			s.Word = "limited to some hosts"
			s.Detail = "can't run " + s.Detail
		}
	case monitor.StateStopping:
		s.Since = lasting(monitor.Age{Duration: f.Schedule.Since(j.Stop.At)})
	case monitor.StateLongRun:
		s.Word, s.Since, s.Detail = "running", f.runningFor(), "longer than its interval; "+f.lastSuccess()
	case monitor.StateKilled:
		s.Since, s.Detail = f.ago(j.Latest.Ended), "its last run left them in the background"
	case monitor.StateNoWrites:
		s.Word = "Redis refuses writes"
	}

	if j.Paused != nil && f.condition.Name != monitor.StateJobPaused {
		s.Detail = strings.TrimPrefix(s.Detail+"; paused "+pausedBy(j.Paused.By, j.Paused.Reason), "; ")
	}

	return s
}

func pausedBy(user, reason string) string {
	return text.Line("by " + cmp.Or(user, text.UnknownUser) + ": " + reason)
}

// healthyStatus returns the status of a job that no state applies to.
func (f *jobFacts) healthyStatus() status {
	j := f.Job
	hasSucceeded := j.Latest != nil && j.Latest.Outcome == schedule.OK
	before := ""
	if hasSucceeded {
		before = strings.TrimSpace("OK " + lasting(f.healthyAge()))
	}

	switch {
	case j.Waiting:
		return status{Mark: "run", Word: "waiting", Detail: before}
	case j.Running != nil:
		return status{Mark: "run", Word: "running", Since: f.runningFor(), Detail: before}
	case !j.Retry.IsZero():
		return status{Mark: "note", Word: "retrying", Since: in(j.Retry, f.Schedule.At), Detail: f.lastFailure() + "; " + f.lastSuccess()}
	case hasSucceeded:
		return status{Mark: "good", Word: "OK", Since: lasting(f.healthyAge())}
	case j.Latest != nil: // the next leader is about to replace the run
		return status{Mark: "run", Word: "restarting", Detail: f.lastSuccess()}
	case j.Done:
		return status{Word: "done", Detail: "Redis has no record of its result"}
	}

	return status{Word: "no runs yet"}
}

// healthyAge returns how long the job's runs have succeeded, unless it was seen in another state since, such as late.
func (f *jobFacts) healthyAge() monitor.Age {
	streak, seen := f.streak(), f.condition.Age
	hasRecovered := seen.Duration > 0 && !seen.IsMinimum
	if hasRecovered && seen.Duration < streak.Duration {
		return seen
	}

	return streak
}

// streak returns how long the job's runs have all succeeded, or all failed.
func (f *jobFacts) streak() monitor.Age {
	if len(f.runs) == 0 {
		return monitor.Age{}
	}

	isOK := f.runs[0].Outcome == schedule.OK
	length := slices.IndexFunc(f.runs, func(r schedule.Run) bool { return (r.Outcome == schedule.OK) != isOK })
	isMinimum := length < 0 // Redis may have dropped older runs
	if isMinimum {
		length = len(f.runs)
	}

	first := &f.runs[length-1]
	return monitor.Age{Duration: f.Schedule.Since(first.Started.Add(knownDuration(first))), IsMinimum: isMinimum}
}

func (f *jobFacts) lastFailure() string {
	run := f.Job.LastRun()
	if !run.IsEndKnown() {
		return "its scheduler died or lost the lock"
	}

	return cmp.Or(output(run.Error).Why, string(run.Outcome))
}

func (f *jobFacts) lastSuccess() string {
	if f.Job.Succeeded != nil {
		return "last success " + f.ago(f.Job.Succeeded.Ended)
	}

	if len(f.runs) >= maxRuns {
		return "no recent success"
	}

	return "no successful run yet"
}

func (f *jobFacts) runningFor() string { return "for " + span(f.Schedule.Since(f.Job.Running.Started)) }

func (f *jobFacts) ago(t time.Time) string {
	if t.IsZero() {
		return ""
	}

	return span(f.Schedule.Since(t)) + " ago"
}

// flushWords has the words for the states of a flush job whose names don't read well in lowercase.
var flushWords = map[string]string{
	monitor.StateOK:       "OK",
	monitor.StateInactive: "no active worker",
	monitor.StateEmptied:  "halted (Redis emptied)",
	monitor.StateRestored: "halted (restored)",
	monitor.StateRedis:    "waiting for Redis",
	monitor.StateNoWrites: "Redis refuses writes",
}

func flushStatus(f *monitor.Flush, c monitor.Condition) status {
	s := status{Mark: markOf(c.State), Word: cmp.Or(flushWords[c.Name], strings.ToLower(c.Name)), Since: lasting(c.Age)}
	i := slices.IndexFunc(f.Pauses, func(p monitor.FlushPause) bool { return p.Table == "" })
	if i < 0 {
		return s
	}

	s.Detail = pausedBy(f.Pauses[i].By, f.Pauses[i].Reason)
	if c.Name != monitor.StatePaused {
		s.Detail = "paused " + s.Detail
		return s
	}

	if c.Age.Duration > 0 {
		s.Since = span(c.Age.Duration) + " ago" // "paused for 5m" would suggest that the pause ends by itself
	}

	return s
}

// lasting returns a phrase such as "for 5m" or "for 5m+", or "" if the age is unknown.
func lasting(age monitor.Age) string {
	switch {
	case age.Duration == 0:
		return ""
	case age.IsMinimum:
		return "for " + span(age.Duration) + "+"
	}

	return "for " + span(age.Duration)
}
