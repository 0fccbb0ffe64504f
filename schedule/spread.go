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
	if r.failure != (failure{}) { // a healthy peer may wait for the whole window, so its head start follows that
		delay += window + min(headStart, window)
		if st.Ended.RunName == r.failure.run { // as with headStart, failing schedulers take turns
			delay += window
		}
	}

	return due.Add(delay).Sub(now)
}
