package schedule

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/schedulerules"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// After a clock goes back, ticks that are yet to come can count as done. Those that it skipped when it jumped ahead
// have never started, so they run at their time; see jobstore.Gap. The others stall the job. Nothing shows whether the
// clock was wrong before or is wrong now. In the second case, those ticks have run on time, so they aren't repeated.

// previousTick returns the tick before a run, which tells Redis whether the run leaves a gap. It returns 0 for a
// trigger, or if that tick is known to be done.
func (j *Job) previousTick(run plannedRun, known jobstore.Known) jobstore.Millis {
	if run.Kind != jobstore.Tick {
		return 0
	}

	previous := latest(j.When, time.UnixMilli(known.Done.Last).UTC(), run.scheduled.Add(-1))
	return j.tickAt(previous).TickMillis()
}

// isGapOpen reports whether both the Redis clock and now have gone back to before the end of the job's gap.
func isGapOpen(st jobstore.State, now time.Time) bool {
	end := st.Gap.Before
	return st.Gap.After < end && -st.Age(end) > maxEarly && now.Before(end.Time())
}

// nextTickInGap is nextTick for the ticks in an open gap. It returns no run if none is left.
//
// It doesn't catch up on a tick from before st.GapOpened. Such a tick may have been superseded long ago, or have run
// before Redis and all schedulers restarted.
func (j *Job) nextTickInGap(st jobstore.State, now time.Time) plannedRun {
	if !isGapOpen(st, now) {
		return plannedRun{}
	}

	var interrupted jobstore.Millis
	last, isUnfinished := st.Unfinished()
	if j.Leader && isUnfinished && last.TickMillis() == st.Gap.After && st.StopOf(last.RunName) == nil {
		interrupted = st.Gap.After
	}

	tick := j.tickAfter(laterOf(st.Gap.After.Time(), st.GapOpened).UTC(), interrupted, now)
	if tick.TickMillis() >= st.Gap.Before {
		return plannedRun{}
	}

	return tick
}

// lastTick returns the time after which the job continues: its last done tick, unless its gap has ticks left.
func (j *Job) lastTick(st jobstore.State) jobstore.Millis {
	_, isForeign := j.When.(foreignWhen) // its ticks are unknown
	if isForeign && isGapOpen(st, st.Now) || j.nextTickInGap(st, st.Now).exists() {
		return st.Gap.After
	}

	return st.LastDone()
}

// stalledUntil returns the future time up to which the job's ticks count as done, or zero if that skips none.
func (j *Job) stalledUntil(st jobstore.State) time.Time {
	until := max(j.lastTick(st), st.LastMissed).Time().UTC()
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
func (j *Job) estimate(t time.Time, st jobstore.State) time.Time {
	if schedulerules.IsFuture(t, st.Now) {
		return j.lastTick(st).Time()
	}

	return t
}
