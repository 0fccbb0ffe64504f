package breaker_test

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// trippingLoad is enough to trip the breaker of an unresponsive server.
var trippingLoad = load{requests: 2, every: roundTrip, timeout: 400 * ms}

func TestUnresponsiveServerGetsFewRequests(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		oneSecond := load{requests: 333, every: 3 * ms, timeout: time.Second}
		outage := load{requests: 3000, every: 3 * ms, timeout: time.Second}
		redis.sendLoad(oneSecond)
		healthyPeak := redis.stats().peakInFlight
		redis.resetStats()

		redis.stopResponding()
		unsent := redis.countErrors(redis.sendLoad(outage), breaker.IsUnsent)

		stats := redis.stats()
		assert.LessOrEqual(t, len(stats.sent), healthyPeak+1)
		assert.Equal(t, unsent, outage.requests-len(stats.sent))
		assert.LessOrEqual(t, stats.peakInFlight, healthyPeak+3, "the concurrency limit plus two pings")
		require.True(t, slices.Contains(stats.pings, breaker.LongPing), "one ping must be long", stats.pings)
		assert.Equal(t, stats.pings[0], breaker.FirstPing)
		assert.LessOrEqual(t, len(stats.pings), 20)

		redis.resumeResponding()
		assert.Equal(t, redis.countErrors(redis.sendLoad(oneSecond), anyError), 0, "failures after recovery")
	})
}

func TestBacklogYieldsToNewRequestsAndOpensFewConnections(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		redis.stopResponding()
		redis.sendLoad(trippingLoad)
		backlog := redis.sendLoad(load{requests: 1000, every: ms, timeout: time.Hour})
		redis.resumeResponding()
		redis.waitUntilBreakerCloses()
		redis.resetStats()

		start := time.Now()
		assert.NoError(t, redis.send(t.Context(), "new", time.Second))
		assert.LessOrEqual(t, time.Since(start), 2*roundTrip)

		assert.Equal(t, redis.countErrors(backlog, anyError), 0)
		assert.LessOrEqual(t, redis.stats().peakInFlight, 5)
	})
}

func TestQueuedRequestsAreSentByPriority(t *testing.T) {
	const poolSize = 1
	withFakeRedis(t, poolSize, func(t *testing.T, redis *fakeRedis) {
		sendAsync := func(name string, priority breaker.Priority) {
			redis.calls.Go(func() { _ = redis.send(breaker.WithPriority(t.Context(), priority), name, time.Second) })
			synctest.Wait()
		}

		sendAsync("in flight", breaker.PriorityNormal)
		sendAsync("retry", breaker.PriorityRetry)
		sendAsync("normal", breaker.PriorityNormal)
		sendAsync("urgent", breaker.PriorityUrgent)
		redis.calls.Wait()

		assert.SliceEqual(t, redis.stats().sent, []string{"in flight", "urgent", "normal", "retry"})
	})
}

func TestBusyClientDoesNotStarveRetries(t *testing.T) {
	const poolSize = 1
	withFakeRedis(t, poolSize, func(t *testing.T, redis *fakeRedis) {
		redis.sendLoad(load{requests: 100, every: ms, timeout: time.Hour})

		err := redis.send(breaker.WithPriority(t.Context(), breaker.PriorityRetry), "undo", 20*roundTrip)

		assert.NoError(t, err)
	})
}

func TestConcurrencyLimitTracksDemand(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		burst := redis.sendLoad(load{requests: 1000, every: ms / 10, timeout: 10 * roundTrip})
		assert.Equal(t, redis.countErrors(burst, anyError), 0)

		// After 30 s with one request at a time, an outage reveals the limit.
		redis.sendLoad(load{requests: 300, every: 100 * ms, timeout: time.Second})
		redis.resetStats()
		redis.stopResponding()
		redis.sendLoad(load{requests: 100, every: roundTrip, timeout: time.Second})

		assert.Len(t, redis.stats().sent, 2)
	})
}

func TestBurstIsSentWithoutQueueing(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		timeoutsAfter := func(previous breaker.Priority) int {
			time.Sleep(time.Minute)
			_ = redis.send(breaker.WithPriority(t.Context(), previous), "previous", time.Second)
			burst := redis.sendLoad(load{requests: 1000, every: time.Microsecond, timeout: roundTrip + ms})
			return redis.countErrors(burst, anyError)
		}

		assert.Equal(t, timeoutsAfter(breaker.PriorityNormal), 0)
		assert.Equal(t, timeoutsAfter(breaker.PriorityRetry), 0, "a single retry doesn't indicate an outage")
	})
}

func TestQueuedRenewalsDrainQuicklyAfterOutage(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		redis.stopResponding()
		redis.sendLoad(trippingLoad)
		urgent := breaker.WithPriority(t.Context(), breaker.PriorityUrgent)
		for range 500 {
			redis.calls.Go(func() { _ = redis.send(urgent, "renewal", time.Hour) })
		}
		time.Sleep(time.Second)

		redis.resumeResponding()
		redis.waitUntilBreakerCloses()
		start := time.Now()
		redis.calls.Wait()

		assert.LessOrEqual(t, time.Since(start), 15*roundTrip)
	})
}

func TestShortDeadlineDoesNotAbortRequestOrTripBreaker(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		for range 10 {
			start := time.Now()
			require.ErrorIs(t, redis.send(t.Context(), "short", ms), context.DeadlineExceeded)
			assert.Equal(t, time.Since(start), ms)
			time.Sleep(roundTrip)
		}

		assert.Equal(t, redis.stats().aborted, 0)
		assert.NoError(t, redis.breaker.Failure())
	})
}

func TestQueuedRequestsFailWithErrorOfPing(t *testing.T) {
	for name, failure := range map[string]error{
		"refused": &net.OpError{Op: "dial", Err: errors.New("connection refused")},
		"loading": redisError("LOADING Redis is loading the dataset in memory"),
	} {
		isPingError := func(err error) bool {
			return errors.Is(err, failure) && !errors.Is(err, context.DeadlineExceeded)
		}
		t.Run(name, func(t *testing.T) {
			withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
				redis.failWith(failure)
				_ = redis.send(t.Context(), "trips the breaker", time.Second)

				errs := redis.sendLoad(load{requests: 1000, every: ms, timeout: 200 * ms})

				assert.Equal(t, redis.countErrors(errs, isPingError), 1000)
				stats := redis.stats()
				assert.LessOrEqual(t, len(stats.sent)+len(stats.pings), 25)
			})
		})
	}
}

// An application's hook may reject some keys, or all requests that lack a context value.
func TestErrorFromClientHookIsNotAnOutage(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		errHook := errors.New("no tenant in the context")

		redis.failWith(errHook)
		assert.Equal(t, redis.send(t.Context(), "rejected", time.Second), errHook)
		assert.NoError(t, redis.breaker.Failure())

		redis.failWith(io.EOF)
		_ = redis.send(t.Context(), "trips the breaker", time.Second)

		redis.failWith(errHook)
		err := redis.send(t.Context(), "after the outage", time.Second)
		assert.False(t, breaker.IsUnsent(err), "a rejected ping must not keep the breaker open", err)
	})
}
