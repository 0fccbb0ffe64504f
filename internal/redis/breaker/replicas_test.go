package breaker_test

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func waitRequest(timeout time.Duration) breaker.WaitRequest {
	return breaker.NewWaitRequest("return 1", []string{"key"}, nil, 1, timeout)
}

func TestHungReplicaTakesFewConnections(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		errs := make(chan error, 1000)
		for range cap(errs) {
			s.calls.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				_, _, err := s.breaker.EvalWait(ctx, waitRequest(200*ms), func(context.Context, breaker.WaitRequest) (any, int, error) {
					s.change(func() { s.inFlight, s.peak = s.inFlight+1, max(s.peak, s.inFlight+1) })
					defer s.change(func() { s.inFlight-- })
					time.Sleep(200 * ms)
					return nil, 0, nil
				})
				errs <- err
			})
			time.Sleep(5 * ms)
		}
		assert.NoError(t, s.send(t.Context(), "no wait", 2*roundTrip), "a request that waits for no replica")
		named := s.countErrors(errs, func(err error) bool { return errors.As(err, new(*breaker.FewReplicasError)) })
		if _, _, peak := s.seen(); peak > 4 || named < 900 {
			t.Errorf("%d requests were on their way at a time, and %d errors name the replicas", peak, named)
		}
	})
}

// The WAIT commands block for so long that the breaker suspects the server, and pings it.
func TestWaitsLeaveHalfOfThePool(t *testing.T) {
	for name, c := range map[string]struct{ poolSize, want int }{
		"pool of 20": {20, 10},
		"pool of 1":  {1, 1},
		"no pool":    {0, 32},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, c.poolSize, func(t *testing.T, s *server) {
				var blocked, peak int
				frozenReplica := func(ctx context.Context, r breaker.WaitRequest) (any, int, error) {
					s.change(func() {
						blocked++
						peak = max(peak, blocked)
					})
					defer s.change(func() { blocked-- })
					time.Sleep(r.Timeout)
					if ctx.Err() != nil {
						t.Errorf("a WAIT of %s outlasted its deadline", r.Timeout)
					}
					return nil, 0, nil
				}
				for range 200 {
					s.calls.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), 2500*ms)
						defer cancel()
						_, _, _ = s.breaker.EvalWait(ctx, waitRequest(time.Second), frozenReplica)
					})
				}
				s.calls.Wait()
				s.change(func() {
					if peak != c.want {
						t.Errorf("got %d concurrent WAIT commands, want %d", peak, c.want)
					}
				})
			})
		})
	}
}

func TestOptionalWaitsDoNotQueueBehindAFrozenReplica(t *testing.T) {
	withServer(t, 20, func(t *testing.T, s *server) {
		frozenReplica := func(_ context.Context, r breaker.WaitRequest) (any, int, error) {
			if r.Replicas > 0 {
				time.Sleep(r.Timeout)
			}
			return nil, 0, nil
		}
		optional := breaker.WithOptionalWait(t.Context())
		start := time.Now()
		for range 200 {
			s.calls.Go(func() {
				if _, have, err := s.breaker.EvalWait(optional, waitRequest(200*ms), frozenReplica); have != 0 || err != nil {
					t.Errorf("got %d replicas and error %v, want 0 and nil", have, err)
				}
			})
		}
		s.calls.Wait()
		if took := time.Since(start); took != 200*ms {
			t.Errorf("200 optional waits took %s, want one timeout of 200ms", took)
		}

		// A required WAIT still blocks. Once it succeeds, optional ones block again too.
		healthyReplica := func(_ context.Context, r breaker.WaitRequest) (any, int, error) { return nil, r.Replicas, nil }
		for i, ctx := range []context.Context{t.Context(), optional} {
			if _, have, err := s.breaker.EvalWait(ctx, waitRequest(200*ms), healthyReplica); have != 1 || err != nil {
				t.Errorf("request %d after recovery: got %d replicas and error %v, want 1 and nil", i, have, err)
			}
		}
	})
}

func TestWaitOnADeadConnectionFreesItsPlace(t *testing.T) {
	withServer(t, 2, func(t *testing.T, s *server) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		s.calls.Go(func() {
			_, _, _ = s.breaker.EvalWait(ctx, waitRequest(200*ms), func(ctx context.Context, _ breaker.WaitRequest) (any, int, error) {
				<-ctx.Done()
				return nil, 0, ctx.Err()
			})
		})
		time.Sleep(ms)
		_, have, err := s.breaker.EvalWait(ctx, waitRequest(200*ms), func(context.Context, breaker.WaitRequest) (any, int, error) { return nil, 1, nil })
		if have != 1 || err != nil {
			t.Errorf("the next request got %d replicas and error %v, want 1 and nil", have, err)
		}
	})
}
