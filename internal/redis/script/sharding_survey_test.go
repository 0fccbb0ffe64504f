package script

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A distantServer answers each sample with the same name.
type distantServer struct {
	Runner
	roundTrip time.Duration
	running   atomic.Int32
	overlaps  atomic.Bool
}

func (s *distantServer) Eval(context.Context, string, []string, []string) (any, error) {
	if s.running.Add(1) > 1 {
		s.overlaps.Store(true)
	}
	defer s.running.Add(-1)
	time.Sleep(s.roundTrip)
	return "server", nil
}

func TestSamplesOverlapOnlyIfTheServerIsFarAway(t *testing.T) {
	for roundTrip, longest := range map[time.Duration]time.Duration{
		200 * time.Microsecond: 30 * time.Millisecond,
		time.Millisecond:       30 * time.Millisecond,
		50 * time.Millisecond:  850 * time.Millisecond,
	} {
		synctest.Test(t, func(t *testing.T) {
			server, began := &distantServer{roundTrip: roundTrip}, time.Now()
			found, err := FindSpread(t.Context(), server, "p:")
			took, overlaps := time.Since(began), server.overlaps.Load()
			assert.Equal(t, found, OnOneServer, roundTrip)
			assert.NoError(t, err, roundTrip)
			assert.LessOrEqual(t, took, longest, roundTrip)
			assert.Equal(t, overlaps, roundTrip > quickSample, roundTrip)
		})
	}
}

// A twoServers is one address with connections to two servers, which its pool uses in turn, each for some requests.
type twoServers struct {
	Runner
	inARow   int64
	requests atomic.Int64
}

func (s *twoServers) Eval(context.Context, string, []string, []string) (any, error) {
	return []string{"old", "new"}[(s.requests.Add(1)-1)/s.inARow%2], nil
}

func TestFailoverIsNoProxyThatShards(t *testing.T) {
	for inARow := range int64(4) {
		if found, err := FindSpread(t.Context(), &twoServers{inARow: inARow + 1}, "p:"); found != SpreadUnknown || err == nil {
			t.Errorf("%d requests in a row on each connection: found %v, %v", inARow+1, found, err)
		}
	}
}
