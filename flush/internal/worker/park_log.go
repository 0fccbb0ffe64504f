package worker

import (
	"log/slog"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

const parksLoggedPerMinute = 30

// A parkLog logs the first parked keys of each minute, and counts the others.
type parkLog struct {
	since           time.Time
	logged, omitted int
}

func (l *parkLog) add(log *slog.Logger, p *batch.Parking) {
	l.summarize(log)
	if l.logged == parksLoggedPerMinute {
		l.omitted++
		return
	}
	l.logged++
	log.Warn("key parked", "key", p.Name(), "column", p.Column, "reason", p.Reason)
}

// summarize begins a new minute if the last one is over.
func (l *parkLog) summarize(log *slog.Logger) {
	if time.Since(l.since) < time.Minute {
		return
	}
	if l.omitted > 0 {
		log.Warn("more keys were parked than the log names; see flush parked ls", "keys", l.omitted)
	}
	*l = parkLog{since: time.Now()}
}
