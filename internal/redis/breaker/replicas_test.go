package breaker_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

const waitTimeout = 200 * ms

// waitRequest returns a request that waits for one replica.
func waitRequest(timeout time.Duration) breaker.WaitRequest {
	return breaker.NewWaitRequest("return 1", []string{"key"}, nil, 1, timeout)
}

func healthyReplica(_ context.Context, req breaker.WaitRequest) (any, int, error) {
	return nil, req.Replicas, nil
}

func TestHungReplicaTakesFewConnections(t *testing.T) {
	withFakeRedis(t, unlimitedPool, func(t *testing.T, redis *fakeRedis) {
		const requests = 1000
		hungReplica := func(context.Context, breaker.WaitRequest) (any, int, error) {
			redis.addInFlight(1)
			defer redis.addInFlight(-1)
			time.Sleep(waitTimeout)
			return nil, 0, nil
		}

		errs := make(chan error, requests)
		for range requests {
			redis.calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, _, err := redis.breaker.EvalWait(ctx, waitRequest(waitTimeout), hungReplica)
				errs <- err
			})
			time.Sleep(5 * ms)
		}

		assert.NoError(t, redis.send(t.Context(), "plain", 2*roundTrip), "a request without WAIT must not queue")
		blamesReplicas := func(err error) bool { return errors.As(err, new(*breaker.FewReplicasError)) }
		assert.GreaterOrEqual(t, redis.countErrors(errs, blamesReplicas), requests*9/10)
		assert.LessOrEqual(t, redis.stats().peakInFlight, 4)
	})
}

// The WAIT commands block for so long that the breaker suspects an outage, and pings the server.
func TestWaitsLeaveHalfOfThePool(t *testing.T) {
	for name, tt := range map[string]struct{ poolSize, wantPeak int }{
		"pool of 20": {poolSize: 20, wantPeak: 10},
		"pool of 1":  {poolSize: 1, wantPeak: 1},
		"no pool":    {poolSize: unlimitedPool, wantPeak: 32},
	} {
		t.Run(name, func(t *testing.T) {
			withFakeRedis(t, tt.poolSize, func(t *testing.T, redis *fakeRedis) {
				var blocked, peak int // unlike the fixture's counts, these exclude pings
				hungReplica := func(ctx context.Context, req breaker.WaitRequest) (any, int, error) {
					redis.locked(func() {
						blocked++
						peak = max(peak, blocked)
					})
					defer redis.locked(func() { blocked-- })
					time.Sleep(req.Timeout)
					assert.NoError(t, ctx.Err(), "WAIT must not outlast the deadline", req.Timeout)
					return nil, 0, nil
				}

				for range 200 {
					redis.calls.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), 2500*ms)
						defer cancel()
						_, _, _ = redis.breaker.EvalWait(ctx, waitRequest(time.Second), hungReplica)
					})
				}
				redis.calls.Wait()

				redis.locked(func() { assert.Equal(t, peak, tt.wantPeak, "concurrent WAIT commands") })
			})
		})
	}
}

func TestOptionalWaitsDoNotQueueBehindHungReplica(t *testing.T) {
	const poolSize = 20
	withFakeRedis(t, poolSize, func(t *testing.T, redis *fakeRedis) {
		hungReplica := func(_ context.Context, req breaker.WaitRequest) (any, int, error) {
			if req.Replicas > 0 {
				time.Sleep(req.Timeout)
			}
			return nil, 0, nil
		}
		countAcks := func(ctx context.Context, replica breaker.WaitFunc) int {
			_, acks, err := redis.breaker.EvalWait(ctx, waitRequest(waitTimeout), replica)
			assert.NoError(t, err)
			return acks
		}
		optional := breaker.WithOptionalWait(t.Context())

		start := time.Now()
		for range 200 {
			redis.calls.Go(func() { assert.Equal(t, countAcks(optional, hungReplica), 0) })
		}
		redis.calls.Wait()
		assert.Equal(t, time.Since(start), waitTimeout)

		// A required WAIT still blocks. Once it succeeds, optional ones block again too.
		assert.Equal(t, countAcks(t.Context(), healthyReplica), 1)
		assert.Equal(t, countAcks(optional, healthyReplica), 1)
	})
}

func TestWaitOnDeadConnectionDoesNotBlockNextWait(t *testing.T) {
	const poolSize = 2 // allows one WAIT at a time
	withFakeRedis(t, poolSize, func(t *testing.T, redis *fakeRedis) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		deadConnection := func(ctx context.Context, _ breaker.WaitRequest) (any, int, error) {
			<-ctx.Done()
			return nil, 0, ctx.Err()
		}
		redis.calls.Go(func() { _, _, _ = redis.breaker.EvalWait(ctx, waitRequest(waitTimeout), deadConnection) })
		time.Sleep(ms)

		_, acks, err := redis.breaker.EvalWait(ctx, waitRequest(waitTimeout), healthyReplica)

		assert.NoError(t, err)
		assert.Equal(t, acks, 1)
	})
}
