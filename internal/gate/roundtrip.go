package gate

import "time"

// A roundTrip estimates how long an answer takes. It samples one request of each round trip and goes by the shorter
// of the last two samples, so that one stall changes nothing.
type roundTrip struct {
	last, before time.Duration
	sampledAt    time.Time
}

func (r *roundTrip) note(sent, now time.Time) {
	if !sent.Before(r.sampledAt) {
		r.before, r.last, r.sampledAt = r.last, now.Sub(sent), now
	}
}

// longest returns how long an answer takes if the link has just become slow.
func (r *roundTrip) longest() time.Duration { return max(r.last, r.before) }

func (r *roundTrip) usual() time.Duration { return min(r.last, r.before) }
