package monitor

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule"
)

// A streak is a series of runs that have all succeeded, or all failed. This file decides when one began.

// timing has the facts that explain a gap between two runs of a job.
type timing struct {
	minHold time.Duration
	since   time.Time // when the job was last created, rescheduled, resumed or added back
	resumed time.Time // when its last pause ended, or zero
}

// failingAge returns how long the job's runs have all failed.
func (j ScheduledJob) failingAge(runs []schedule.Run) Age {
	length := slices.IndexFunc(runs, func(r schedule.Run) bool { return r.Outcome == schedule.OK })
	if length < 0 {
		return j.ageOfStreak(runs, true) // Redis may have dropped older runs
	}

	return j.ageOfStreak(runs[:length], false)
}

// healthyAge returns how long the job has succeeded at every tick, without a pause. seen is how long the collector has
// seen no problem, which also covers those that leave no trace in the history.
func (j ScheduledJob) healthyAge(h history, seen Age) Age {
	age := j.succeedingAge(h)
	if sinceResume := j.Schedule.Since(h.resumed); sinceResume < age.Duration {
		age = Age{Duration: sinceResume}
	}

	hasRecovered := seen.Duration > 0 && !seen.IsMinimum
	if hasRecovered && seen.Duration < age.Duration {
		return seen
	}

	return age
}

// succeedingAge returns the time since the first success after the last failure or missed tick, or the zero Age if
// there has been none.
func (j ScheduledJob) succeedingAge(h history) Age {
	ticks := ticksOf(j.Job)
	if ticks != nil && h.missedTickSinceLastRun(ticks, j.Job) {
		return Age{}
	}

	for i := range h.runs {
		run := &h.runs[i]
		if run.Outcome != schedule.OK {
			return j.ageOfStreak(h.runs[:i], false)
		}

		if i > 0 && ticks != nil && h.missedTick(ticks, run, &h.runs[i-1]) {
			mayHaveHadOtherTicks := run.Started.Before(h.since) && !run.Started.Before(h.resumed)
			return j.ageOfStreak(h.runs[:i], mayHaveHadOtherTicks)
		}
	}

	return j.ageOfStreak(h.runs, true) // Redis may have dropped older runs
}

// missedTickSinceLastRun reports whether a tick went without a run between the last ended run and the run in progress,
// or else the next tick.
func (h history) missedTickSinceLastRun(ticks schedule.When, j *schedule.JobStatus) bool {
	if len(h.runs) == 0 {
		return false
	}

	last := h.runs[0]
	if h.resumed.After(last.Ended) { // healthyAge accounts for the ticks that a pause skipped
		last.Ended = h.resumed
	}

	upcoming := cmp.Or(j.Running, &schedule.Run{Scheduled: j.Next})
	return h.missedTick(ticks, &last, upcoming)
}

// missedTick reports whether a tick went without a run between two consecutive runs. It doesn't count the ticks that a
// job skips by design: those during the earlier run or its MinHold.
func (t timing) missedTick(ticks schedule.When, earlier, later *schedule.Run) bool {
	busyUntil := slices.MaxFunc([]time.Time{earlier.Scheduled, earlier.Ended, earlier.Started.Add(t.minHold)}, time.Time.Compare)
	tick := ticks.Next(busyUntil.Add(maxClockSkew)) // ticks follow a scheduler's clock, and runs the Redis clock
	if later.Triggered && !tick.IsZero() {          // a trigger overtakes a tick that waits for its jitter or for a slot
		tick = ticks.Next(tick)
	}

	return !tick.IsZero() && tick.Before(later.Scheduled)
}

// ageOfStreak returns the time since the oldest of the runs ended.
func (j ScheduledJob) ageOfStreak(runs []schedule.Run, isMinimum bool) Age {
	if len(runs) == 0 {
		return Age{}
	}

	first := &runs[len(runs)-1]
	return Age{Duration: j.Schedule.Since(first.Started.Add(KnownDuration(first))), IsMinimum: isMinimum}
}

// ticksOf returns the ticks of a job with an interval or a cron expression, and otherwise nil.
func ticksOf(j *schedule.JobStatus) schedule.When {
	kind, rest, _ := strings.Cut(j.When, " ")
	switch kind {
	case "every":
		if interval, err := time.ParseDuration(rest); err == nil {
			return schedule.Every(interval)
		}
	case "cron":
		if zone := zoneOf(j); zone != nil {
			return schedule.Cron(strings.TrimSuffix(rest, " "+zone.String()), zone)
		}
	}

	return nil
}
