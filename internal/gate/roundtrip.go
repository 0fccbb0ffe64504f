package gate

import "time"

const (
	// FirstGuess stands for the round trip before the first answers.
	FirstGuess = 20 * time.Millisecond

	// TripsToConnect is how many round trips a request takes at most on a new connection of go-redis.
	TripsToConnect = 5
)

// A RoundTrip estimates how long an answer takes. It samples one request of each round trip and goes by the shorter
// of the last two samples, so that one stall changes nothing.
type RoundTrip struct {
	last, before time.Duration
	sampledAt    time.Time
}

// Note records an answer.
func (r *RoundTrip) Note(sent, now time.Time) {
	if !sent.Before(r.sampledAt) {
		r.before, r.last, r.sampledAt = r.last, now.Sub(sent), now
	}
}

// longest returns how long an answer takes if the link has just become slow.
func (r *RoundTrip) longest() time.Duration { return max(r.last, r.before) }

// Usual returns the estimate. It is 0 until there are two samples.
func (r *RoundTrip) Usual() time.Duration { return min(r.last, r.before) }
