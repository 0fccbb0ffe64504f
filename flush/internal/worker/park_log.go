package worker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

const parksLoggedPerMinute = 30

// A parkLog rate-limits the log messages about parked keys.
type parkLog struct {
	since   time.Time // the start of the current minute
	logged  int
	omitted int
}

func (l *parkLog) add(j *job.Job, p *batch.Parking) {
	l.rotate(j)
	if l.logged == parksLoggedPerMinute {
		l.omitted++
		return
	}
	l.logged++
	j.Log.Warn("key parked", "key", p.Name(), "column", p.Column, "reason", p.Reason)
}

// rotate starts a new minute if the current one is over, and logs how many keys were omitted.
func (l *parkLog) rotate(j *job.Job) {
	if time.Since(l.since) < time.Minute {
		return
	}
	if l.omitted > 0 {
		j.Log.Warn("more keys were parked but not logged; see flush parked ls", "keys", l.omitted, "command", j.Command("parked ls"))
	}
	*l = parkLog{since: time.Now()}
}
