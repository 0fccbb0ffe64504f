package breaker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file has what a gate knows of its server's health. The gate closes, and so holds requests back, when the server
// fails or is silent for too long. The next answer opens it again.

// Failure returns why the gate is closed. It returns nil if the gate is open or nil.
func (b *Breaker) Failure() error {
	if b == nil {
		return nil
	}

	if err := b.trippedBy.Load(); err != nil {
		return *err
	}

	return nil
}

// FailureSince is Failure for any moment since a time. It also counts a silence that is too short to close the gate, if
// that has lasted for patience and the time to connect.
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

// ExpectedLatency returns how long a new request will probably take: a round trip, and the wait behind others at the gate.
func (b *Breaker) ExpectedLatency() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()

	trip := b.roundTrip.Steady()
	if b.Failure() != nil || b.inFlight == 0 {
		return trip
	}

	// Each round trip serves about inFlight requests. With 4 on their way and 8 waiting, a new one takes 3 round trips.
	return trip + trip*time.Duration(b.waiting.countNew())/time.Duration(b.inFlight)
}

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
	steady       time.Duration
}

// Record records an answer.
func (r *RoundTrip) Record(sent, now time.Time) {
	r.steady = min(now.Sub(sent), 2*(r.steady+time.Millisecond))
	if !sent.Before(r.sampledAt) { // requests that were on their way together may have met the same stall
		r.before = r.last
		r.last = now.Sub(sent)
		r.sampledAt = now
	}
}

// longest returns how long an answer takes if the link has just become slow.
func (r *RoundTrip) longest() time.Duration { return max(r.last, r.before) }

// Usual returns the estimate. It is 0 until there are two samples.
func (r *RoundTrip) Usual() time.Duration { return min(r.last, r.before) }

// Steady returns an estimate that falls at once, but only about doubles with each slow answer. It is for callers to whom
// one that is too long does more harm than one that is too short.
func (r *RoundTrip) Steady() time.Duration { return r.steady }

// nearbySilence is how long a nearby server may leave all requests unanswered before its gate closes. Up to a round trip of
// 40 ms, it closes within core.RequestFirst, so that a call's second request does not follow the first onto a dead connection.
const nearbySilence = 300 * time.Millisecond

// maxSilence returns how long the server may leave all requests unanswered. They may all be on new connections.
func (b *Breaker) maxSilence() time.Duration {
	return nearbySilence + TripsToConnect*b.roundTrip.Usual()
}

// MaxSilence returns how long a healthy server may take to answer a request.
func (b *Breaker) MaxSilence() time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()

	return b.maxSilence()
}

// connectTime returns the time for a request that may need a new connection.
func (b *Breaker) connectTime() time.Duration {
	return 500*time.Millisecond + TripsToConnect*b.roundTrip.Usual()
}

// tripIfUnresponsiveLocked closes the gate if the requests on their way have had no answer for too long.
func (b *Breaker) tripIfUnresponsiveLocked(now time.Time) {
	if b.inFlight > 0 && b.Failure() == nil && now.Sub(b.quietSince) >= b.maxSilence() {
		b.tripLocked(ErrUnresponsive)
	}
}

func (b *Breaker) tripLocked(reason error) {
	reason = script.HideContextError(reason) // other calls report it
	b.trippedBy.Store(&reason)
	b.replies = 0
	b.lastFailure = reason
}

// recordReplyLocked opens the gate.
func (b *Breaker) recordReplyLocked(now time.Time) {
	wasConnecting := b.lastReplyAt.IsZero() && b.Failure() == ErrUnresponsive // on a slow link, that looks like silence
	if b.Failure() != nil && !wasConnecting {
		b.recoveredAt = now
		if now.Sub(b.quietSince) >= b.maxSilence() {
			b.waiting.demoteToRetry() // after a long failure, new requests go before those that have piled up
		}

		b.prolongCatchUp(now)
	}

	b.trippedBy.Store(nil)
	b.pings.hasTimedOut = false
	b.replies++
	b.lastReplyAt = now
	b.quietSince = now
}
