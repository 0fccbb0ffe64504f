package worker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

const (
	parksLoggedPerMinute = 30

	// parkRepeatInterval is how long a message isn't repeated. A key that fails a retry is parked again, which happens
	// every few seconds if its parent row is missing.
	parkRepeatInterval = 10 * time.Minute
)

// A parkMessage identifies a log message about a parked key.
type parkMessage struct{ mapping, name, column, reason string }

// A parkLog rate-limits the log messages about parked keys.
type parkLog struct {
	since   time.Time // the start of the current minute
	logged  int
	omitted int
	recent  map[parkMessage]time.Time // when each was logged
}

func (l *parkLog) add(j *job.Job, p *batch.Parking) {
	l.rotate(j)
	message := parkMessage{p.Table, p.Name(), p.Column, p.Reason}
	if _, isRepeat := l.recent[message]; isRepeat {
		return
	}
	if l.logged == parksLoggedPerMinute {
		l.omitted++
		return
	}
	l.logged++
	l.recent[message] = time.Now()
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
	recent := make(map[parkMessage]time.Time)
	for message, at := range l.recent {
		if time.Since(at) < parkRepeatInterval {
			recent[message] = at
		}
	}
	*l = parkLog{since: time.Now(), recent: recent}
}
