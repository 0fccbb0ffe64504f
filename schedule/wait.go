package schedule

import (
	"context"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// nudge wakes the goroutine that waits on wake, or the next one that waits.
func nudge(wake chan struct{}) {
	select {
	case wake <- struct{}{}:
	default:
	}
}

// sleep waits for d, or returns ctx's error if it is canceled first.
func sleep(ctx context.Context, d time.Duration) error { return backoff.Sleep(ctx, d, nil) }

// goUntilStopped runs f in a goroutine. stop cancels its context, and waits for it to return.
func goUntilStopped(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { f(ctx) })
	return func() {
		cancel()
		wg.Wait()
	}
}
