package schedule

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// After a clock goes back, ticks that are yet to come can count as done, which stalls the job. Nothing shows whether the
// clock was wrong before or is wrong now. In the second case, those ticks have run on time, so they aren't repeated.

// stalledUntil returns the future time up to which the job's ticks count as done, or zero if that skips none.
func (j *Job) stalledUntil(st jobstore.State) time.Time {
	until := max(st.LastDone(), st.LastMissed).Time().UTC()
	if st.Paused != nil || !schedulerules.IsFuture(until, st.Now) {
		return time.Time{}
	}

	switch when := j.When.(type) {
	case foreignWhen: // its ticks are unknown
		return until
	case oneOff:
		if when.hasRun(st) {
			return time.Time{}
		}
	}

	if next := j.When.Next(st.Now.Add(schedulerules.MaxAhead)); next.IsZero() || next.After(until) {
		return time.Time{}
	}

	return until
}

// checkStall logs the start of a stall.
func (r *runner) checkStall(st jobstore.State) {
	until := r.stalledUntil(st)
	wasStalled := r.isStalled.Swap(!until.IsZero())
	if !until.IsZero() && !wasStalled {
		r.log.Warn("a job won't run because a clock went back; correct any wrong clock, then see lockkeeper status",
			"until", until, "redis_time", st.Now.UTC())
	}
}

// estimate returns a stored time, unless it is in the future. The job's last tick is then the best guess, because it
// was due by a scheduler's clock too.
func estimate(t time.Time, st jobstore.State) time.Time {
	if schedulerules.IsFuture(t, st.Now) {
		return st.LastDone().Time()
	}

	return t
}
