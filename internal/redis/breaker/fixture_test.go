package breaker_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	ms            = time.Millisecond
	roundTrip     = 10 * ms
	unlimitedPool = 0
)

// A redisError is an error reply.
type redisError string

func (e redisError) Error() string { return string(e) }
func (e redisError) Line() string  { return string(e) }

// A fakeRedis is a server behind a circuit breaker. By default, each request succeeds after one round trip.
type fakeRedis struct {
	script.Runner
	breaker *breaker.Breaker
	calls   sync.WaitGroup

	mu             sync.Mutex
	isUnresponsive bool
	failure        error
	inFlight       int
	seen           requestStats
}

type requestStats struct {
	sent         []string // request names, excluding pings
	pings        []breaker.PingKind
	peakInFlight int // including pings
	aborted      int // each would cost a real client its connection
}

// withFakeRedis runs a parallel test on a fake clock, with a breaker that has already measured the round trip.
func withFakeRedis(t *testing.T, poolSize int, test func(t *testing.T, redis *fakeRedis)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		redis := new(fakeRedis)
		redis.breaker = breaker.New(breaker.Client{Name: "test", Conn: redis, PoolSize: poolSize, Ping: redis.ping})
		require.NoError(t, redis.send(t.Context(), "warm-up", time.Second))
		redis.resetStats()

		test(t, redis)

		redis.calls.Wait()
		time.Sleep(time.Minute) // let the last ping finish
	})
}

func (r *fakeRedis) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (r *fakeRedis) stopResponding()    { r.locked(func() { r.isUnresponsive = true }) }
func (r *fakeRedis) resumeResponding()  { r.locked(func() { r.isUnresponsive = false }) }
func (r *fakeRedis) failWith(err error) { r.locked(func() { r.failure = err }) }
func (r *fakeRedis) resetStats()        { r.locked(func() { r.seen = requestStats{} }) }

func (r *fakeRedis) stats() (stats requestStats) {
	r.locked(func() { stats = r.seen })
	return stats
}

func (r *fakeRedis) waitUntilBreakerCloses() {
	for r.breaker.Failure() != nil {
		time.Sleep(ms)
	}
}

// addInFlight records the start (1) or the end (-1) of a request.
func (r *fakeRedis) addInFlight(delta int) {
	r.locked(func() {
		r.inFlight += delta
		if delta > 0 {
			r.seen.peakInFlight = max(r.seen.peakInFlight, r.inFlight)
		}
	})
}

func (r *fakeRedis) respond(ctx context.Context) (err error) {
	r.addInFlight(1)
	defer r.addInFlight(-1)

	var replied <-chan time.Time
	r.locked(func() {
		err = r.failure
		if !r.isUnresponsive {
			replied = time.After(roundTrip)
		}
	})

	select {
	case <-replied:
		return err
	case <-ctx.Done():
		r.locked(func() { r.seen.aborted++ })
		return ctx.Err()
	}
}

func (r *fakeRedis) ping(ctx context.Context, _ string, kind breaker.PingKind) error {
	r.locked(func() { r.seen.pings = append(r.seen.pings, kind) })
	return r.respond(ctx)
}

// Eval receives the pings of the separate breaker for WAIT commands.
func (r *fakeRedis) Eval(ctx context.Context, _ string, _, _ []string) (any, error) {
	return nil, r.send(ctx, "ping for WAIT", time.Minute)
}

// send sends one request through the breaker.
func (r *fakeRedis) send(ctx context.Context, name string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	_, err := breaker.Send(ctx, r.breaker, "key", name, func(ctx context.Context, name string) (any, error) {
		r.locked(func() { r.seen.sent = append(r.seen.sent, name) })
		return nil, r.respond(ctx)
	})
	return err
}

// A load is a series of concurrent requests that start at a fixed interval.
type load struct {
	requests       int
	every, timeout time.Duration
}

// sendLoad returns once all requests have started. The channel receives their results.
func (r *fakeRedis) sendLoad(l load) <-chan error {
	errs := make(chan error, l.requests)
	for range l.requests {
		r.calls.Go(func() { errs <- r.send(context.Background(), "load", l.timeout) })
		time.Sleep(l.every)
	}
	return errs
}

// countErrors waits for all requests, and counts the results that match.
func (r *fakeRedis) countErrors(errs <-chan error, matches func(error) bool) (count int) {
	r.calls.Wait()
	for len(errs) > 0 {
		if matches(<-errs) {
			count++
		}
	}
	return count
}

func anyError(err error) bool { return err != nil }
