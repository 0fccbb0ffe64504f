package backoff_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// In Go 1.26, all timers of a bubble share one context of the race detector: see unlockAndRun in runtime/time.go. A timer that
// is due already runs on the thread of its goroutine, and two of them at once crash the process.
func TestManyGoroutinesSleepForNoTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var sleepers sync.WaitGroup
		for range 8 {
			sleepers.Go(func() {
				for range 20_000 {
					if err := backoff.Sleep(t.Context(), 0, nil); err != nil {
						t.Error(err)
					}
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
		if err := backoff.Sleep(ctx, 0, nil); !errors.Is(err, context.Canceled) {
			t.Fatalf("Sleep returned %v", err)
		}
	}
}
