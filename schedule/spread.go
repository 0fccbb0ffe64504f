package schedule

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// spreadLeft returns how much longer this scheduler leaves a guarded job's tick to its peers. See Config.Spread.
func (r *runner) spreadLeft(run plannedRun, st jobstore.State, now time.Time, p peers) time.Duration {
	if r.cfg.Spread == 0 || !p.exist || run.Kind != jobstore.Tick || run.following.IsZero() {
		return 0
	}

	due := r.tickAt(run.scheduled).startAt
	window := min(r.cfg.Spread, run.following.Sub(due)/10)
	if deadline := r.startDeadline(); deadline > 0 {
		window = min(window, deadline/10)
	}

	if window <= 0 {
		return 0
	}

	// A hash keeps the delay the same each time the tick is planned.
	hash := sha256.Sum256(fmt.Appendf(nil, "%s %s %d", r.id, r.Name, run.Number))
	delay := time.Duration(binary.BigEndian.Uint64(hash[:]) % uint64(window))
	if r.failure.yields(run) { // a healthy peer may wait for the whole window, so its head start follows that
		delay += window + min(headStart, window)
		if st.Ended.RunName == r.failure.run { // as with headStart, failing schedulers take turns
			delay += window
		}
	}

	return due.Add(delay).Sub(now)
}

// A cooldown limits how long a scheduler yields a job's ticks after a failure. Only a success clears a failure, so a
// job that fails occasionally would otherwise end up on one host. The zero value never ends.
type cooldown struct {
	ticks    int
	lastTick time.Time
}

// Each return of a broken host costs a failed run, so its cooldown grows steeply.
const (
	minCooldownTicks = 10
	maxCooldownTicks = 1000
	cooldownFactor   = 10
)

func (c cooldown) endsBefore(run plannedRun) bool {
	return run.Kind == jobstore.Tick && !c.lastTick.IsZero() && run.scheduled.After(c.lastTick)
}

// cooldownAfter returns the cooldown that follows a failed run. A failure during a cooldown only restarts it: no
// healthy peer took that run, so the cause is probably not this host.
func (r *runner) cooldownAfter(failed plannedRun) cooldown {
	if r.cfg.Spread == 0 || r.Leader {
		return cooldown{}
	}

	previous := r.failure.cooldown
	ticks := max(previous.ticks, minCooldownTicks)
	if previous.endsBefore(failed) {
		ticks = min(ticks*cooldownFactor, maxCooldownTicks)
	}

	lastTick := r.cfg.Now()
	for range ticks {
		lastTick = r.When.Next(lastTick)
		if lastTick.IsZero() { // the job runs out of ticks first
			return cooldown{}
		}
	}

	return cooldown{ticks: ticks, lastTick: lastTick}
}
