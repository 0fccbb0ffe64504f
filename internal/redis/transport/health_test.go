package transport

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A breakerServer is a Conn like those of the adapters. Its requests are for the key "a", and other keys have another breaker.
type breakerServer struct {
	*fakeServer
	breakers breaker.Set
}

func (s *breakerServer) Gate(key string) *breaker.Breaker {
	return s.breakers.Get(key, func() breaker.Client { return breaker.Client{Name: "test", PoolSize: 1} })
}

func (s *breakerServer) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return breaker.Send(ctx, s.Gate("a"), "a", sha, func(ctx context.Context, sha string) (any, error) {
		return s.fakeServer.EvalSha(ctx, sha, keys, args)
	})
}

func withAndWithoutBreaker(t *testing.T, test func(t *testing.T, s *fakeServer, tr *Transport)) {
	plain, withBreaker := new(fakeServer), &breakerServer{fakeServer: new(fakeServer)}
	t.Run("without a breaker", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, plain, newTransport(plain)) })
	})
	t.Run("with a breaker", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) { test(t, withBreaker.fakeServer, newTransport(withBreaker)) })
	})
}

func mustSend(t *testing.T, tr *Transport, times int) {
	t.Helper()
	for range times {
		assert.NoError(t, send(t.Context(), tr, time.Minute))
	}
}

// One slow answer gives the next request more time at once, but the estimate of the round trip rises only slowly.
func TestHealthFollowsTheLink(t *testing.T) {
	withAndWithoutBreaker(t, func(t *testing.T, s *fakeServer, tr *Transport) {
		type times struct{ roundTrip, patience, forRequest time.Duration }
		for i, step := range []struct {
			delay time.Duration
			want  times
		}{
			{10 * ms, times{2 * ms, 90 * ms, time.Second}},
			{10 * ms, times{6 * ms, 90 * ms, time.Second}},
			{10 * ms, times{10 * ms, 90 * ms, time.Second}},
			{400 * ms, times{22 * ms, maxFailureTimeout, 2 * time.Second}},
			{400 * ms, times{46 * ms, maxFailureTimeout, 2 * time.Second}},
			{ms / 10, times{ms, 45 * ms, time.Second}},
		} {
			s.delay = step.delay
			mustSend(t, tr, 1)
			h := tr.health
			got := times{h.RoundTrip("a"), h.FailureTimeout(), h.StretchDeadline(0, core.Instant(time.Second), core.Never).Sub(0)}
			assert.Equal(t, got, step.want, i)
		}
	})
}

func TestRoundTripIsThatOfTheBreakerWithItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := &breakerServer{fakeServer: &fakeServer{delay: 10 * ms}}
		busy, idle := newTransport(conn), newTransport(conn)
		idle.health.recordReply(0, core.Instant(time.Second)) // so that its last answer does not limit the estimate
		mustSend(t, busy, 3)
		for range 4 {
			go mustSend(t, busy, 1)
		}
		synctest.Wait()
		assert.Equal(t, idle.health.RoundTrip("a"), 40*ms, "behind three waiting requests")
		time.Sleep(time.Second)
		assert.Equal(t, idle.health.RoundTrip("a"), 10*ms, "without other requests")
	})
}

func TestQuickReplyOfAnotherServerEndsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tr := newTransport(&breakerServer{fakeServer: &fakeServer{delay: 200 * ms}})
		mustSend(t, tr, 10)
		assert.Equal(t, tr.health.RoundTrip("a"), 200*ms, "during the stall")
		now := tr.clock.Now()
		tr.health.recordReply(now.Add(-ms), now)
		assert.Equal(t, tr.health.RoundTrip("a"), ms, "after a quick answer")
	})
}

func TestBusyClientExpectsNoLateAnswer(t *testing.T) {
	withAndWithoutBreaker(t, func(t *testing.T, _ *fakeServer, tr *Transport) {
		mustSend(t, tr, busyAfter)
		if tr.health.MayReplyLate("a", tr.clock.Now()) {
			t.Error("a late answer is expected while quick ones keep coming")
		}
		time.Sleep(time.Second)
		if !tr.health.MayReplyLate("a", tr.clock.Now()) {
			t.Error("no late answer is expected after a pause")
		}
	})
}

func TestFailureCountsForItsServer(t *testing.T) {
	withAndWithoutBreaker(t, func(t *testing.T, s *fakeServer, tr *Transport) {
		h, hasBreakers := tr.health, tr.health.breakers != nil
		s.err = serverError("NOPERM no right")
		err := send(t.Context(), tr, time.Second)
		require.Error(t, err)
		assert.NoError(t, h.FailureSince("a", 0))
		s.err = io.EOF
		err = send(t.Context(), tr, time.Second)
		require.Error(t, err)
		assert.Equal(t, h.FailureSince("a", 0), io.EOF)
		if err := h.FailureSince("b", 0); (err == nil) != hasBreakers {
			t.Errorf("the failure of another key is %v", err)
		}
		if err := h.Failure("a"); (err != nil) != hasBreakers {
			t.Errorf("requests are held back because of %v", err)
		}
	})
}
