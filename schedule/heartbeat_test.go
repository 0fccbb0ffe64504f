package schedule

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Concurrent requests would each need a connection.
func TestIdleSchedulerSendsOneRequestAtATime(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		p := newProcess(t, server, "a", noSkew, numberedJobs(12, Job{When: Every(time.Hour), Run: doNothing})...)
		var inFlight, overlaps atomic.Int64
		p.conn.before = func(ctx context.Context, _ string) error {
			if inFlight.Add(1) > 1 {
				overlaps.Add(1)
			}
			defer inFlight.Add(-1)
			return sleep(ctx, time.Millisecond)
		}

		defer p.start().stop()
		time.Sleep(time.Second)
		overlaps.Store(0) // requests may overlap during startup
		time.Sleep(2 * time.Minute)

		assert.Equal(t, overlaps.Load(), 0)
	})
}

func TestIdleJobRenewsItsHistoryAboutOnceAMinute(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		p := newProcess(t, server, "a", noSkew, Job{Name: "report", When: Every(time.Hour), Run: doNothing})
		keys := p.scheduler.store.Keys("report")
		defer p.start().stop()
		time.Sleep(time.Hour + time.Minute)

		var longestLag time.Duration // of the history's TTL behind the state's
		for range 60 {
			time.Sleep(5 * time.Second)
			longestLag = max(longestLag, server.TTL(keys.State)-server.TTL(keys.Runs))
		}

		assert.Greater(t, longestLag, 30*time.Second)
		assert.LessOrEqual(t, longestLag, time.Minute)
	})
}
