package schedule

import (
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// headStart is how long a scheduler yields a guarded job to its peers after its own run has failed. The delay is halved
// once another scheduler has run the job, so failing schedulers take turns behind the healthy ones.
const headStart = 2 * time.Second

// A failure is a run whose final attempt failed on this scheduler. The zero value means no failure.
type failure struct {
	run jobstore.RunName
	at  time.Time // on this scheduler's clock

	cooldown cooldown // zero unless the job's ticks are spread
}

// yields reports whether this scheduler lets its peers compete for a run first.
func (f failure) yields(run plannedRun) bool { return !f.at.IsZero() && !f.cooldown.endsBefore(run) }

// peers describes the other live schedulers that can run a job.
type peers struct {
	exist  bool
	behind time.Duration // how far the slowest of their clocks is behind that of this scheduler
}

// headStartLeft returns how much longer this scheduler yields a run to its peers. It yields for longer if their
// clocks are behind, because they see the tick later. The delay never exceeds half the time to the next tick or to the
// catch-up deadline, so this scheduler can still run the tick if no peer does.
func (f failure) headStartLeft(j *Job, run plannedRun, st jobstore.State, now time.Time, p peers) time.Duration {
	if f.at.IsZero() || !run.exists() || !p.exist {
		return 0
	}

	wait := headStart
	waited := st.Now.Sub(run.scheduled).Abs()
	if run.Kind == jobstore.Tick {
		due := j.tickAt(run.scheduled).startAt
		wait += 2 * min(p.behind, maxEarly)
		waited = now.Sub(due)
		if !run.following.IsZero() {
			wait = min(wait, run.following.Sub(due)/2)
		}

		if deadline := j.startDeadline(); deadline > 0 {
			wait = min(wait, deadline/2)
		}
	}

	canDelay := j.canDelay(run, now.Add(wait))
	if canDelay && (run.following.IsZero() || f.at.Add(wait).Before(run.following)) {
		waited = min(waited, now.Sub(f.at)) // no peer could begin during the failed run
	}

	if left := j.minHoldLeft(st); j.MinHold > 0 && left != 0 && canDelay {
		waited = min(waited, -left)
	}

	if st.Ended.RunName != f.run {
		wait /= 2
	}

	return wait - waited
}
