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
