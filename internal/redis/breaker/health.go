package breaker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file tracks the server's health. The breaker opens when the server fails or is unresponsive for too long, and
// closes on the next reply.

// Failure returns the error that tripped the breaker. It returns nil if b is closed or nil.
func (b *Breaker) Failure() error {
	if b == nil {
		return nil
	}

	if err := b.trippedBy.Load(); err != nil {
		return *err
	}

	return nil
}

// FailureSince is like Failure, but covers the whole period from since until now. It also reports a stall that is too
// short to trip the breaker, once it has lasted for timeout plus the time to connect.
func (b *Breaker) FailureSince(since time.Time, timeout time.Duration) error {
	if b == nil {
		return nil
	}

	b.mu.Lock()
	defer b.mu.Unlock()

	isUnresponsive := b.inFlight > 0 && b.replies > 0 && time.Since(b.quietSince) >= timeout+TripsToConnect*b.roundTrip.longest()
	switch {
	case b.Failure() != nil, b.recoveredAt.After(since):
		return b.lastFailure
	case isUnresponsive:
		return ErrUnresponsive
	}

	return nil
}

// ExpectedLatency estimates how long a new request will take, including its time in the queue.
func (b *Breaker) ExpectedLatency() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()

	trip := b.roundTrip.Steady()
	if b.Failure() != nil || b.inFlight == 0 {
		return trip
	}

	// Each round trip serves about inFlight requests. With 4 in flight and 8 queued, a new one takes 3 round trips.
	return trip + trip*time.Duration(b.waiting.countNew())/time.Duration(b.inFlight)
}

const (
	// FirstGuess is the round-trip time that is assumed until it has been measured.
	FirstGuess = 20 * time.Millisecond

	// TripsToConnect is the maximum number of round trips for a request on a new go-redis connection.
	TripsToConnect = 5
)

// A RoundTrip estimates the round-trip time. It takes one sample per round trip and uses the lower of the last two, so
// that a single stall has no effect.
type RoundTrip struct {
	last, before time.Duration
	sampledAt    time.Time
	steady       time.Duration
}

// Record updates the estimate when a reply arrives.
func (r *RoundTrip) Record(sent, now time.Time) {
	r.steady = min(now.Sub(sent), 2*(r.steady+time.Millisecond))
	if !sent.Before(r.sampledAt) { // overlapping requests may have hit the same stall
		r.before = r.last
		r.last = now.Sub(sent)
		r.sampledAt = now
	}
}

// longest returns the higher of the last two samples, in case the network has just slowed down.
func (r *RoundTrip) longest() time.Duration { return max(r.last, r.before) }

// Usual returns the estimate. It is 0 until there are two samples.
func (r *RoundTrip) Usual() time.Duration { return min(r.last, r.before) }

// Steady returns an estimate that drops immediately, but only about doubles with each slow reply. Use it where
// overestimating is worse than underestimating.
func (r *RoundTrip) Steady() time.Duration { return r.steady }

// nearbySilence is how long a nearby server can be unresponsive before its breaker trips. For round trips of up to 40
// ms, it trips within core.FirstRequestTimeout, so a call's retry doesn't follow the first attempt onto a dead connection.
const nearbySilence = 300 * time.Millisecond

// maxSilence returns how long the server can be unresponsive before the breaker trips. It allows for every request
// needing a new connection.
func (b *Breaker) maxSilence() time.Duration {
	return nearbySilence + TripsToConnect*b.roundTrip.Usual()
}

// MaxSilence returns how long a healthy server may take to respond.
func (b *Breaker) MaxSilence() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()

	return b.maxSilence()
}

// connectTime returns the timeout for a request that may need a new connection.
func (b *Breaker) connectTime() time.Duration {
	return 500*time.Millisecond + TripsToConnect*b.roundTrip.Usual()
}

// tripIfUnresponsiveLocked opens the breaker if requests are in flight and no reply has arrived for too long.
func (b *Breaker) tripIfUnresponsiveLocked(now time.Time) {
	if b.inFlight > 0 && b.Failure() == nil && now.Sub(b.quietSince) >= b.maxSilence() {
		b.tripLocked(ErrUnresponsive)
	}
}

func (b *Breaker) tripLocked(reason error) {
	reason = script.HideContextError(reason) // it is returned to callers with other contexts
	b.trippedBy.Store(&reason)
	b.replies = 0
	b.lastFailure = reason
}

// recordReplyLocked records a reply and closes the breaker.
func (b *Breaker) recordReplyLocked(now time.Time) {
	wasConnecting := b.lastReplyAt.IsZero() && b.Failure() == ErrUnresponsive // a slow first connection can trip the breaker
	if b.Failure() != nil && !wasConnecting {
		b.recoveredAt = now
		if now.Sub(b.quietSince) >= b.maxSilence() {
			b.waiting.demoteToRetry() // after a long outage, new requests take priority over the backlog
		}

		b.prolongCatchUp(now)
	}

	b.trippedBy.Store(nil)
	b.pings.hasTimedOut = false
	b.replies++
	b.lastReplyAt = now
	b.quietSince = now
}
