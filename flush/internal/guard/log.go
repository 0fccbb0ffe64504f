package guard

import (
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// LogHalt logs when a halt begins or ends. err is the result of the latest pass, and wasHalted is the state
// before it. LogHalt returns whether the job is halted now.
func (g *Guard) LogHalt(wasHalted bool, err error) (isHalted bool) {
	if wasHalted {
		// Only a successful pass shows that the halt is over.
		if err != nil {
			return true
		}
		g.Job.Log.Info("the halt has ended")
		return false
	}

	switch {
	case errors.Is(err, errRolledBack):
		g.Job.Log.Error("Redis was restored to an older state, so the job is halted; run flush status for recovery options",
			"command", g.Job.Command("status"))
		return true
	case errors.Is(err, ErrEmptied):
		g.Job.Log.Error("Redis has lost the job's data, so the job is halted; run flush status for recovery options; "+
			"its pauses and mapping history may be lost too, so review any recent mapping changes",
			"command", g.Job.Command("status"))
		return true
	default:
		return false
	}
}

// logLosses logs the losses of the last minute that have not halted the job, each once. Older ones are left
// out, so that a new process does not repeat them.
func (g *Guard) logLosses(control ledger.Control) {
	for _, loss := range control.Losses() {
		// Redis keys that have lost their values were already logged when they were parked.
		if loss.Kind == ledger.LossOfValues {
			continue
		}
		if control.ReadAt().Sub(loss.At) < time.Minute {
			g.Job.WarnOnce(loss.At.String(), loss.Text)
		}
	}
}
