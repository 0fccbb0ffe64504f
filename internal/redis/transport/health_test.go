package transport

import (
	"context"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A breakerConn has circuit breakers, like the bundled adapters. Each key has its own, and requests use that of testKey.
type breakerConn struct {
	*fakeRedis
	breakers breaker.Set
}

func (c *breakerConn) Gate(key string) *breaker.Breaker {
	return c.breakers.Get(key, func() breaker.Client { return breaker.Client{Name: "test", PoolSize: 1} })
}

func (c *breakerConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return breaker.Send(ctx, c.Gate(testKey), testKey, sha, func(ctx context.Context, sha string) (any, error) {
		return c.fakeRedis.EvalSha(ctx, sha, keys, args)
	})
}

func withAndWithoutBreaker(t *testing.T, test func(t *testing.T, redis *fakeRedis, tr *Transport)) {
	runWithFakeClock(t, "without a breaker", func(t *testing.T) {
		redis := new(fakeRedis)
		test(t, redis, newTransport(redis))
	})
	runWithFakeClock(t, "with a breaker", func(t *testing.T) {
		redis := new(fakeRedis)
		test(t, redis, newTransport(&breakerConn{fakeRedis: redis}))
	})
}

// sendRequests sends requests one after another, and checks that they succeed.
func sendRequests(t *testing.T, tr *Transport, count int) {
	t.Helper()
	for range count {
		assert.NoError(t, send(t.Context(), tr, time.Minute))
	}
}

// One slow reply extends the next request's timeout immediately, but the round-trip estimate rises only slowly.
func TestHealthTracksLatency(t *testing.T) {
	withAndWithoutBreaker(t, func(t *testing.T, redis *fakeRedis, tr *Transport) {
		for i, step := range []struct{ latency, roundTrip, failureTimeout, timeout time.Duration }{
			{latency: 10 * ms, roundTrip: 2 * ms, failureTimeout: 90 * ms, timeout: time.Second},
			{latency: 10 * ms, roundTrip: 6 * ms, failureTimeout: 90 * ms, timeout: time.Second},
			{latency: 10 * ms, roundTrip: 10 * ms, failureTimeout: 90 * ms, timeout: time.Second},
			{latency: 400 * ms, roundTrip: 22 * ms, failureTimeout: maxFailureTimeout, timeout: 2 * time.Second},
			{latency: 400 * ms, roundTrip: 46 * ms, failureTimeout: maxFailureTimeout, timeout: 2 * time.Second},
			{latency: ms / 10, roundTrip: ms, failureTimeout: 45 * ms, timeout: time.Second},
		} {
			redis.delay = step.latency
			sendRequests(t, tr, 1)

			note := fmt.Sprint("after reply ", i+1)
			assert.Equal(t, tr.health.RoundTrip(testKey), step.roundTrip, note)
			assert.Equal(t, tr.health.FailureTimeout(), step.failureTimeout, note)
			deadline := tr.health.StretchDeadline(0, core.Instant(time.Second), core.Never)
			assert.Equal(t, deadline.Sub(0), step.timeout, note)
		}
	})
}

func TestRoundTripIncludesQueueOfSharedBreaker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const latency = 10 * ms
		conn := &breakerConn{fakeRedis: &fakeRedis{delay: latency}}
		busy, idle := newTransport(conn), newTransport(conn)
		idle.health.recordReply(0, core.Instant(time.Second)) // so that its last reply doesn't cap the estimate
		sendRequests(t, busy, 3)

		for range 4 {
			go sendRequests(t, busy, 1)
		}
		synctest.Wait()
		assert.Equal(t, idle.health.RoundTrip(testKey), 4*latency, "behind three queued requests")

		time.Sleep(time.Second)
		assert.Equal(t, idle.health.RoundTrip(testKey), latency, "after the queue has drained")
	})
}

func TestQuickReplyFromAnyServerLowersRoundTrip(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTransport(&breakerConn{fakeRedis: &fakeRedis{delay: 200 * ms}})
		sendRequests(t, tr, 10)
		assert.Equal(t, tr.health.RoundTrip(testKey), 200*ms)

		now := tr.clock.Now()
		tr.health.recordReply(now.Add(-ms), now)

		assert.Equal(t, tr.health.RoundTrip(testKey), ms)
	})
}

func TestBusyClientExpectsNoLateReply(t *testing.T) {
	withAndWithoutBreaker(t, func(t *testing.T, _ *fakeRedis, tr *Transport) {
		sendRequests(t, tr, busyAfter)
		assert.False(t, tr.health.MayReplyLate(testKey, tr.clock.Now()), "while quick replies keep arriving")

		time.Sleep(time.Second)
		assert.True(t, tr.health.MayReplyLate(testKey, tr.clock.Now()), "after an idle period")
	})
}

func TestFailureIsAttributedToItsServer(t *testing.T) {
	withAndWithoutBreaker(t, func(t *testing.T, redis *fakeRedis, tr *Transport) {
		redis.err = redisError("NOPERM no permission")
		require.Error(t, send(t.Context(), tr, time.Second))
		assert.NoError(t, tr.health.FailureSince(testKey, 0), "a permission error is not a server failure")

		redis.err = io.EOF
		require.Error(t, send(t.Context(), tr, time.Second))
		assert.Equal(t, tr.health.FailureSince(testKey, 0), io.EOF)

		if tr.health.breakers != nil {
			assert.NoError(t, tr.health.FailureSince("other", 0), "that key is on another server")
			assert.Error(t, tr.health.Failure(testKey), "the breaker must be open")
		} else {
			assert.Error(t, tr.health.FailureSince("other", 0), "all servers count as one")
			assert.NoError(t, tr.health.Failure(testKey), "there is no breaker to trip")
		}
	})
}
