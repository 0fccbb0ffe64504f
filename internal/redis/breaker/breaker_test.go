package breaker_test

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const (
	ms        = time.Millisecond
	roundTrip = 10 * ms
)

// A server answers each request after a round trip, unless it is silent or fails.
type server struct {
	script.Runner
	breaker *breaker.Breaker
	calls   sync.WaitGroup

	mu             sync.Mutex
	isSilent       bool
	failure        error
	sent           []string // without the pings
	pings          []breaker.PingKind
	inFlight, peak int // with the pings
	givenUp        int // requests that have lost their connection
}

func withServer(t *testing.T, poolSize int, test func(t *testing.T, s *server)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := new(server)
		s.breaker = breaker.New(breaker.Client{Name: "test", Conn: s, PoolSize: poolSize, Ping: func(ctx context.Context, _ string, kind breaker.PingKind) error {
			s.change(func() { s.pings = append(s.pings, kind) })
			return s.answer(ctx)
		}})
		require.NoError(t, s.send(t.Context(), "first", time.Second))
		s.forget()
		test(t, s)
		s.calls.Wait()
		time.Sleep(time.Minute) // for the last ping
	})
}

func (s *server) change(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

func (s *server) forget() { s.change(func() { s.sent, s.pings, s.peak = nil, nil, 0 }) }

// seen returns what the server has seen since forget.
func (s *server) seen() (sent []string, pings []breaker.PingKind, peak int) {
	s.change(func() { sent, pings, peak = slices.Clone(s.sent), slices.Clone(s.pings), s.peak })
	return sent, pings, peak
}

func (s *server) answer(ctx context.Context) error {
	var answered <-chan time.Time
	var err error
	s.change(func() {
		s.inFlight++
		s.peak, err = max(s.peak, s.inFlight), s.failure
		if !s.isSilent {
			answered = time.After(roundTrip)
		}
	})
	defer s.change(func() { s.inFlight-- })
	select {
	case <-answered:
		return err
	case <-ctx.Done():
		s.change(func() { s.givenUp++ })
		return ctx.Err()
	}
}

func (s *server) Eval(ctx context.Context, _ string, _, _ []string) (any, error) {
	return nil, s.send(ctx, "ping of a wait", time.Minute)
}

func (s *server) send(ctx context.Context, name string, timeout time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	_, err := breaker.Send(ctx, s.breaker, "key", name, func(ctx context.Context, name string) (any, error) {
		s.change(func() { s.sent = append(s.sent, name) })
		return nil, s.answer(ctx)
	})
	return err
}

// load starts a request every so often for a time, and returns a channel with their errors.
func (s *server) load(name string, every, lasts, timeout time.Duration) <-chan error {
	errs := make(chan error, lasts/every)
	for range lasts / every {
		s.calls.Go(func() { errs <- s.send(context.Background(), name, timeout) })
		time.Sleep(every)
	}
	return errs
}

func (s *server) countErrors(errs <-chan error, is func(error) bool) (n int) {
	s.calls.Wait()
	for len(errs) > 0 {
		if is(<-errs) {
			n++
		}
	}
	return n
}

func isError(err error) bool { return err != nil }

func TestSilentServerGetsFewRequests(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		s.load("healthy", 3*ms, time.Second, time.Second)
		_, _, healthy := s.seen()
		s.forget()
		s.change(func() { s.isSilent = true })
		errs := s.load("silent", 3*ms, 9*time.Second, time.Second)
		unsent := s.countErrors(errs, breaker.IsUnsent)
		sent, pings, peak := s.seen()
		if len(sent) > healthy+1 || unsent != 3000-len(sent) || peak > healthy+3 {
			t.Errorf("%d requests were sent and %d unsent, %d at a time; a healthy server had %d at a time", len(sent), unsent, peak, healthy)
		}
		if pings[0] != breaker.FirstPing || !slices.Contains(pings, breaker.LongPing) || len(pings) > 20 {
			t.Errorf("the pings were %v", pings)
		}
		s.change(func() { s.isSilent = false })
		if failed := s.countErrors(s.load("back", 3*ms, time.Second, time.Second), isError); failed > 0 {
			t.Errorf("%d requests have failed since the server was back", failed)
		}
	})
}

func TestBacklogGoesLastAndOpensFewConnections(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		s.change(func() { s.isSilent = true })
		s.load("lost", roundTrip, 2*roundTrip, 400*ms)
		old := s.load("old", ms, time.Second, time.Hour)
		s.change(func() { s.isSilent = false })
		for s.breaker.Failure() != nil {
			time.Sleep(ms)
		}
		s.forget()
		began := time.Now()
		err := s.send(t.Context(), "new", time.Second)
		if took := time.Since(began); err != nil || took > 2*roundTrip {
			t.Errorf("a new request has taken %s beside the backlog: %v", took, err)
		}
		failed := s.countErrors(old, isError)
		if _, _, peak := s.seen(); failed > 0 || peak > 5 {
			t.Errorf("%d requests of the backlog have failed, and %d were on their way at a time", failed, peak)
		}
	})
}

func TestOrderOfPriorities(t *testing.T) {
	withServer(t, 1, func(t *testing.T, s *server) {
		for i, p := range []breaker.Priority{breaker.PriorityNormal, breaker.PriorityRetry, breaker.PriorityNormal, breaker.PriorityUrgent} {
			s.calls.Go(func() { _ = s.send(breaker.WithPriority(t.Context(), p), "abcd"[i:i+1], time.Second) })
			synctest.Wait()
		}
		s.calls.Wait()
		assert.Equal(t, strings.Join(s.sent, ""), "adcb")
	})
}

func TestBusyClientGetsToItsBacklog(t *testing.T) {
	withServer(t, 1, func(t *testing.T, s *server) {
		s.load("new", ms, 100*ms, time.Hour)
		err := s.send(breaker.WithPriority(t.Context(), breaker.PriorityRetry), "undo", 20*roundTrip)
		assert.NoError(t, err)
	})
}

func TestLimitFollowsTheCallers(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		if failed := s.countErrors(s.load("burst", ms/10, 100*ms, 10*roundTrip), isError); failed > 0 {
			t.Errorf("%d requests of a burst have failed", failed)
		}
		s.load("calm", 100*ms, 30*time.Second, time.Second)
		s.forget()
		s.change(func() { s.isSilent = true })
		s.load("silent", roundTrip, time.Second, time.Second)
		if sent, _, _ := s.seen(); len(sent) != 2 {
			t.Errorf("%d requests were sent to a silent server, long after the burst", len(sent))
		}
	})
}

func TestBurstGoesAtOnce(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		for _, before := range []breaker.Priority{breaker.PriorityNormal, breaker.PriorityRetry} { // a late undo is no outage
			time.Sleep(time.Minute)
			_ = s.send(breaker.WithPriority(t.Context(), before), "calm", time.Second)
			if failed := s.countErrors(s.load("burst", time.Microsecond, ms, roundTrip+ms), isError); failed > 0 {
				t.Errorf("%d of 1000 requests have had to wait", failed)
			}
		}
	})
}

func TestPiledUpRenewalsGoSoon(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		s.change(func() { s.isSilent = true })
		s.load("lost", roundTrip, 2*roundTrip, 400*ms)
		for range 500 {
			s.calls.Go(func() { _ = s.send(breaker.WithPriority(t.Context(), breaker.PriorityUrgent), "renewal", time.Hour) })
		}
		time.Sleep(time.Second)
		s.change(func() { s.isSilent = false })
		for s.breaker.Failure() != nil {
			time.Sleep(ms)
		}
		began := time.Now()
		s.calls.Wait()
		if took := time.Since(began); took > 15*roundTrip {
			t.Errorf("the renewals have taken %s", took)
		}
	})
}

func TestShortDeadlineCostsNoConnection(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		for range 10 {
			began := time.Now()
			err := s.send(t.Context(), "short", ms)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			assert.Equal(t, time.Since(began), ms)
			time.Sleep(roundTrip)
		}
		var givenUp int
		s.change(func() { givenUp = s.givenUp })
		if givenUp > 0 || s.breaker.Failure() != nil {
			t.Errorf("%d requests were given up, and the breaker was tripped by %v", givenUp, s.breaker.Failure())
		}
	})
}

type line string

func (l line) Error() string { return string(l) }
func (l line) Line() string  { return string(l) }

func TestWaitersGetTheErrorOfThePing(t *testing.T) {
	for name, failure := range map[string]error{
		"refused": &net.OpError{Op: "dial", Err: errors.New("connection refused")},
		"loading": line("LOADING Redis is loading the dataset in memory"),
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, 0, func(t *testing.T, s *server) {
				s.change(func() { s.failure = failure })
				_ = s.send(t.Context(), "the first to fail", time.Second)
				errs := s.load("fails", ms, time.Second, 200*ms)
				got := s.countErrors(errs, func(err error) bool { return errors.Is(err, failure) && !errors.Is(err, context.DeadlineExceeded) })
				if sent, pings, _ := s.seen(); got != 1000 || len(sent)+len(pings) > 25 {
					t.Errorf("%d of 1000 calls have got the error, by %d requests and %d pings", got, len(sent), len(pings))
				}
			})
		})
	}
}

// A hook of the application may refuse some keys, or all requests without a value in their context.
func TestRefusalOfTheClientIsNoOutage(t *testing.T) {
	withServer(t, 0, func(t *testing.T, s *server) {
		refusal := errors.New("no tenant in the context")
		s.change(func() { s.failure = refusal })
		if err := s.send(t.Context(), "refused", time.Second); err != refusal || s.breaker.Failure() != nil {
			t.Errorf("after %v, the breaker was tripped by %v", err, s.breaker.Failure())
		}
		s.change(func() { s.failure = io.EOF })
		_ = s.send(t.Context(), "cut", time.Second)
		s.change(func() { s.failure = refusal })
		if err := s.send(t.Context(), "after the outage", time.Second); breaker.IsUnsent(err) {
			t.Errorf("a refused ping has kept the breaker open: %v", err)
		}
	})
}
