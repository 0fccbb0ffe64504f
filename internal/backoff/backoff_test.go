package backoff_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// In Go 1.26, all timers of a bubble share one context of the race detector: see unlockAndRun in runtime/time.go. A timer that
// is due already runs on the thread of its goroutine, and two of them at once crash the process.
func TestManyGoroutinesSleepForNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sleepers sync.WaitGroup
		for range 8 {
			sleepers.Go(func() {
				for range 20_000 {
					assert.NoError(t, backoff.Sleep(t.Context(), 0, nil))
				}
			})
		}
		sleepers.Wait()
	})
}

func TestSleepForNoTimeReportsAnEndedContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	for range 100 {
		require.ErrorIs(t, backoff.Sleep(ctx, 0, nil), context.Canceled)
	}
}
