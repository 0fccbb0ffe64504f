package script

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A distantServer returns the same server name for every sample, after a delay.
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
		t.Run(roundTrip.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				server := &distantServer{roundTrip: roundTrip}
				start := time.Now()

				spread, err := FindSpread(t.Context(), server, "p:")

				assert.NoError(t, err)
				assert.Equal(t, spread, OnOneServer)
				assert.LessOrEqual(t, time.Since(start), longest)
				assert.Equal(t, server.overlaps.Load(), roundTrip > quickSample)
			})
		})
	}
}

// twoServers is a pool with connections to an old and a new primary. It switches after every inARow requests.
type twoServers struct {
	Runner
	inARow   int64
	requests atomic.Int64
}

func (s *twoServers) Eval(context.Context, string, []string, []string) (any, error) {
	return []string{"old", "new"}[(s.requests.Add(1)-1)/s.inARow%2], nil
}

func TestFailoverIsNotMistakenForShardingProxy(t *testing.T) {
	for inARow := int64(1); inARow <= 4; inARow++ {
		t.Run(fmt.Sprintf("%d requests in a row", inARow), func(t *testing.T) {
			spread, err := FindSpread(t.Context(), &twoServers{inARow: inARow}, "p:")

			assert.Error(t, err)
			assert.Equal(t, spread, SpreadUnknown)
		})
	}
}
