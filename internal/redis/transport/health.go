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

// Health tracks the latency and failures of a client's servers. It is used to extend timeouts on a slow network, and to
// report an outage only after a call has waited longer than a reply normally takes.
//
// The bundled adapters have a circuit breaker per server, which measures the round-trip time and queues requests during
// an outage. Health combines that state with this client's last reply and last failure. It measures the round-trip time
// itself only if the Conn has no breakers.
type Health struct {
	clock     *clock.Clock
	breakers  breaker.Router // nil if the Conn has none
	isFailure func(error) bool

	// These fields are deliberately approximate, so that a busy client rarely writes them and its cores don't contend.
	lastReplyAt  atomic.Int64 // a core.Instant, up to 10 ms too early
	lastLatency  atomic.Int64 // a time.Duration, to within 1 ms; includes time queued in the breaker
	quickReplies atomic.Int32 // quick replies in close succession, capped at busyAfter
	lastFailure  atomic.Pointer[failure]

	mu             sync.Mutex
	withoutBreaker breaker.RoundTrip // the estimate for a Conn without breakers
}

// A Server identifies one of a Conn's servers. If the Conn has no breakers, all its servers count as one.
type Server struct{ breaker *breaker.Breaker }

// A failure is a request that a server could not serve.
type failure struct {
	err    error
	at     core.Instant
	server Server
}

const (
	// QuickReply is the latency above which the network or the server is considered slow.
	QuickReply = 100 * time.Millisecond

	busyAfter = 16                    // consecutive quick replies after which the client counts as busy
	maxJitter = 40 * time.Millisecond // allowance for delays on a busy host

	// maxFailureTimeout caps FailureTimeout, because a hung replica also increases latency.
	maxFailureTimeout = 750 * time.Millisecond
)

func newHealth(cfg Config) *Health {
	h := &Health{clock: cfg.Clock, isFailure: cfg.IsFailure}
	h.breakers, _ = cfg.Conn.(breaker.Router)
	if !cfg.IsServerInProcess { // assume a remote server until the first reply
		h.lastLatency.Store(int64(breaker.FirstGuess))
	}

	return h
}

// ServerOf returns the server that owns key.
func (h *Health) ServerOf(key string) Server {
	if h.breakers == nil {
		return Server{}
	}

	return Server{h.breakers.Gate(key)}
}

// Failure returns the error that tripped the breaker for key. It returns nil if that breaker is closed, or if the Conn
// has none.
func (h *Health) Failure(key string) error { return h.ServerOf(key).breaker.Failure() }

// FailureSince returns an error if the server that owns key has failed or been unresponsive at any time since began.
func (h *Health) FailureSince(key string, began core.Instant) error {
	server, timeout := h.ServerOf(key), h.FailureTimeout()
	if last := h.lastFailure.Load(); last != nil && last.at >= began && last.server == server {
		return last.err
	}

	if err := server.breaker.FailureSince(h.clock.AsDeadline(began), timeout); err != nil {
		return err
	}

	if h.clock.NowOrEarlier().Sub(max(began, h.LastReply())) >= timeout {
		return breaker.ErrUnresponsive
	}

	return nil
}

// LastReply returns the approximate time of the last reply.
func (h *Health) LastReply() core.Instant { return core.Instant(h.lastReplyAt.Load()) }

// RoundTrip estimates the latency of the next request for key, rounded up to milliseconds. A higher estimate makes
// waiters leave the wait queue earlier, so it must not reflect a stall that has ended. An idle breaker can't detect
// that, so the result is capped at the latency of the last reply from any server.
func (h *Health) RoundTrip(key string) time.Duration {
	if b := h.ServerOf(key).breaker; b != nil {
		return roundUp(min(b.ExpectedLatency(), h.lastTook()))
	}

	h.mu.Lock()
	defer h.mu.Unlock()

	return roundUp(h.withoutBreaker.Steady())
}

// FailureTimeout returns how long a request must be pending to indicate a Redis failure. It allows for a new
// connection, which takes several round trips.
func (h *Health) FailureTimeout() time.Duration {
	return min(maxJitter+breaker.TripsToConnect*roundUp(h.lastTook()), maxFailureTimeout)
}

// HadTimeToReply reports whether a reply would normally have arrived within took.
func (h *Health) HadTimeToReply(took time.Duration) bool { return took > 2*roundUp(h.lastTook()) }

// MayReplyLate reports whether a request is worth waiting for past its deadline. It isn't if the server is known to be
// down, or if other replies keep arriving quickly, which indicates a dead connection rather than a slow network.
func (h *Health) MayReplyLate(key string, now core.Instant) bool {
	isBusy := h.quickReplies.Load() >= busyAfter && now.Sub(h.LastReply()) <= QuickReply
	return !isBusy && h.Failure(key) == nil
}

// Slowness returns the last reply's latency if it exceeded QuickReply, and 0 otherwise.
func (h *Health) Slowness() time.Duration {
	if took := h.lastTook(); took > QuickReply {
		return took
	}

	return 0
}

// IsSlow reports whether the last reply took more than half the timeout of a call's first request.
func (h *Health) IsSlow() bool { return h.Slowness() > core.FirstRequestTimeout/2 }

// IsSlowOrDown reports whether a request for key is unlikely to complete within core.FirstRequestTimeout.
func (h *Health) IsSlowOrDown(key string) bool { return h.IsSlow() || h.Failure(key) != nil }

// StretchDeadline extends the deadline of a request sent at now to allow for a slow network, up to limit.
func (h *Health) StretchDeadline(now, deadline, limit core.Instant) core.Instant {
	return max(deadline, min(limit, now.Add(breaker.TripsToConnect*h.Slowness())))
}

// recordReply records a successful request.
func (h *Health) recordReply(sent, now core.Instant) {
	took, pause := now.Sub(sent), now.Sub(h.LastReply())
	if roundUp(took) != roundUp(h.lastTook()) {
		h.lastLatency.Store(int64(took))
	}

	if pause > QuickReply/10 { // at most one write in 10 ms
		h.lastReplyAt.Store(int64(now))
	}

	if took > QuickReply || pause > QuickReply {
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

// recordReplicatedReply records a request that waited for replicas. Its duration doesn't reflect network latency.
func (h *Health) recordReplicatedReply(now core.Instant) { h.lastReplyAt.Store(int64(now)) }

// recordError records a failed request.
func (h *Health) recordError(keys []string, sent, now core.Instant, err error) {
	h.quickReplies.Store(0)
	hadNoTime := h.isTooShortToJudge(sent, now) && errors.Is(err, context.DeadlineExceeded)
	if !hadNoTime && len(keys) > 0 && h.isFailure(err) {
		h.lastFailure.Store(&failure{err: script.HideContextError(err), at: now, server: h.ServerOf(keys[0])})
	}
}

// isTooShortToJudge reports whether even a healthy server might not have responded between sent and end.
func (h *Health) isTooShortToJudge(sent, end core.Instant) bool {
	return end.Sub(sent) < h.FailureTimeout()
}

func (h *Health) lastTook() time.Duration { return time.Duration(h.lastLatency.Load()) }

// roundUp returns d in whole milliseconds, and at least one.
func roundUp(d time.Duration) time.Duration {
	return (d - 1).Truncate(time.Millisecond) + time.Millisecond
}
