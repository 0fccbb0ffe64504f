package transport

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/clock"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// Health says how the servers of a client are doing. With it, requests get more time on a slow link, and a call reports
// an outage only if it has waited for longer than an answer takes.
//
// Our adapters have a gate for each server, which measures the round trip, and holds requests back while the server
// fails. Health asks that gate, and adds the last answer and the last failure of this client. It measures the round trip
// itself only for a Conn without gates.
type Health struct {
	clock     *clock.Clock
	breakers  breaker.Router // nil if the Conn has none
	isFailure func(error) bool

	// These fields are imprecise on purpose: a busy client seldom writes them, so its cores do not compete for them.
	lastReplyAt  atomic.Int64 // a core.Instant, up to 10 ms too early
	lastLatency  atomic.Int64 // a time.Duration, to within a millisecond; it includes any wait at the gate
	quickReplies atomic.Int32 // counts quick answers that closely follow each other, up to busyAfter
	lastFailure  atomic.Pointer[failure]

	mu             sync.Mutex
	withoutBreaker breaker.RoundTrip // the estimate for a Conn without gates
}

// A Server identifies one server of a Conn. If the Conn has no gates, all its servers count as one.
type Server struct{ breaker *breaker.Breaker }

// A failure is a request that a server could not serve.
type failure struct {
	err    error
	at     core.Instant
	server Server
}

const (
	// QuickAnswer is the longest time that an answer takes unless the link or the server is slow.
	QuickAnswer = 100 * time.Millisecond

	busyAfter = 16                    // after so many quick answers in a row, the client counts as busy
	maxJitter = 40 * time.Millisecond // by which a busy machine may delay an answer

	// maxFailureTimeout limits Patience, because a hung replica also makes answers slow.
	maxFailureTimeout = 750 * time.Millisecond
)

func newHealth(cfg Config) *Health {
	h := &Health{clock: cfg.Clock, isFailure: cfg.IsFailure}
	h.breakers, _ = cfg.Conn.(breaker.Router)
	if !cfg.IsServerInProcess { // until the first answer, the server may be far away
		h.lastLatency.Store(int64(breaker.FirstGuess))
	}

	return h
}

// ServerOf returns the server that has a key.
func (h *Health) ServerOf(key string) Server {
	if h.breakers == nil {
		return Server{}
	}

	return Server{h.breakers.Gate(key)}
}

// Failure returns why the server of a key gets no requests now, or nil. It is always nil for a Conn without gates.
func (h *Health) Failure(key string) error { return h.ServerOf(key).breaker.Failure() }

// FailureSince returns why the server of a key has given no usable answers at some time since began, or nil.
func (h *Health) FailureSince(key string, began core.Instant) error {
	server, timeout := h.ServerOf(key), h.FailureTimeout()
	if last := h.lastFailure.Load(); last != nil && last.at >= began && last.server == server {
		return last.err
	}

	if err := server.breaker.FailureSince(h.clock.AsDeadline(began), timeout); err != nil {
		return err
	}

	if h.clock.NowOrEarlier().Sub(max(began, h.LastAnswer())) >= timeout {
		return breaker.ErrUnresponsive
	}

	return nil
}

// LastAnswer returns about when the last answer came.
func (h *Health) LastAnswer() core.Instant { return core.Instant(h.lastReplyAt.Load()) }

// RoundTrip returns how long the next request for a key will probably take, rounded up to milliseconds. Waiters leave
// their line earlier for a longer one, so a stall that is over must not count. An idle gate can't know that it is over,
// so the last answer of any server limits the result.
func (h *Health) RoundTrip(key string) time.Duration {
	if b := h.ServerOf(key).breaker; b != nil {
		return roundUp(min(b.ExpectedLatency(), h.lastTook()))
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	return roundUp(h.withoutBreaker.Steady())
}

// FailureTimeout returns how long a request must be unanswered to show that Redis has failed. The request may have needed a
// new connection, which takes several round trips.
func (h *Health) FailureTimeout() time.Duration {
	return min(maxJitter+breaker.TripsToConnect*roundUp(h.lastTook()), maxFailureTimeout)
}

// HadTimeToAnswer reports whether a request that was cut off after took would usually have had its answer.
func (h *Health) HadTimeToAnswer(took time.Duration) bool { return took > 2*roundUp(h.lastTook()) }

// MayAnswerLate reports whether it is worth waiting for a request beyond its deadline. It is not if the server is known to
// have failed, or if quick answers keep coming, because silence then means a dead connection and not a slow link.
func (h *Health) MayAnswerLate(key string, now core.Instant) bool {
	isBusy := h.quickReplies.Load() >= busyAfter && now.Sub(h.LastAnswer()) <= QuickAnswer
	return !isBusy && h.Failure(key) == nil
}

// Slowness returns how long the last answer took if that was more than QuickAnswer, and otherwise 0.
func (h *Health) Slowness() time.Duration {
	if took := h.lastTook(); took > QuickAnswer {
		return took
	}

	return 0
}

// IsSlow reports whether the last answer took half of the time that the first request of a call has.
func (h *Health) IsSlow() bool { return h.Slowness() > core.RequestFirst/2 }

// IsSlowOrDown reports whether a request for a key is unlikely to be answered within core.RequestFirst.
func (h *Health) IsSlowOrDown(key string) bool { return h.IsSlow() || h.Failure(key) != nil }

// StretchDeadline gives a request that is sent now the time that it needs on a slow link, but not beyond limit.
func (h *Health) StretchDeadline(now, deadline, limit core.Instant) core.Instant {
	return max(deadline, min(limit, now.Add(breaker.TripsToConnect*h.Slowness())))
}

// recordReply records a request that has succeeded.
func (h *Health) recordReply(sent, now core.Instant) {
	took, pause := now.Sub(sent), now.Sub(h.LastAnswer())
	if roundUp(took) != roundUp(h.lastTook()) {
		h.lastLatency.Store(int64(took))
	}

	if pause > QuickAnswer/10 { // at most one write in 10 ms
		h.lastReplyAt.Store(int64(now))
	}

	if took > QuickAnswer || pause > QuickAnswer {
		h.quickReplies.Store(0)
	} else if h.quickReplies.Load() < busyAfter {
		h.quickReplies.Add(1)
	}

	if h.breakers == nil {
		h.mu.Lock()
		defer h.mu.Unlock()

		h.withoutBreaker.Record(h.clock.AsDeadline(sent), h.clock.AsDeadline(now))
	}
}

// recordReplicatedReply records a request that has also waited for replicas, so that its duration says nothing of the link.
func (h *Health) recordReplicatedReply(now core.Instant) { h.lastReplyAt.Store(int64(now)) }

// recordError records a request that has ended with an error.
func (h *Health) recordError(keys []string, sent, now core.Instant, err error) {
	h.quickReplies.Store(0)
	hadNoTime := h.isTooShortToJudge(sent, now) && errors.Is(err, context.DeadlineExceeded)
	if !hadNoTime && len(keys) > 0 && h.isFailure(err) {
		h.lastFailure.Store(&failure{err: script.HideContextError(err), at: now, server: h.ServerOf(keys[0])})
	}
}

// isTooShortToJudge reports whether a healthy server may leave a request unanswered from sent to end.
func (h *Health) isTooShortToJudge(sent, end core.Instant) bool {
	return end.Sub(sent) < h.FailureTimeout()
}

func (h *Health) lastTook() time.Duration { return time.Duration(h.lastLatency.Load()) }

// roundUp returns d in whole milliseconds, and at least one.
func roundUp(d time.Duration) time.Duration {
	return (d - 1).Truncate(time.Millisecond) + time.Millisecond
}
