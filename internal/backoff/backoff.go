package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Delay returns the retry delay after a number of consecutive failures. It starts at 200 ms and doubles up to 30 s.
// Jitter subtracts up to 25%, so that processes don't retry in lockstep.
func Delay(failures int) time.Duration {
	ceiling := min(200*time.Millisecond<<min(failures, 16), 30*time.Second)
	return ceiling - rand.N(ceiling/4)
}

// Sleep waits for d or for a signal on wake, which may be nil. If ctx is done first, it returns the context's cause.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	if d <= 0 { // a timer that fires immediately can crash the race detector in testing/synctest
		return context.Cause(ctx)
	}

	timer := time.NewTimer(d)
	defer timer.Stop()

	select {
	case <-timer.C:
	case <-wake:
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	return nil
}
