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

// In Go 1.26, all timers in a synctest bubble share one race detector context (see unlockAndRun in runtime/time.go). A
// timer that is already due runs on its goroutine's thread, and two that do so concurrently crash the process.
func TestConcurrentZeroSleepsDoNotCrashRaceDetector(t *testing.T) {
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

func TestZeroSleepReportsCanceledContext(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	for range 100 {
		require.ErrorIs(t, backoff.Sleep(ctx, 0, nil), context.Canceled)
	}
}
