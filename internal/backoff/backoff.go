package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// Delay returns how long to wait after failures in a row before Redis is asked again: from 0.2 s,
// doubled, to 30 s, and up to a quarter less, so that many processes do not ask at once.
func Delay(failures int) time.Duration {
	ceiling := min(200*time.Millisecond<<min(failures, 16), 30*time.Second)
	return ceiling - rand.N(ceiling/4)
}

// Sleep waits for d, or until wake gets a value; wake may be nil. If ctx ends first, Sleep returns the cause.
func Sleep(ctx context.Context, d time.Duration, wake <-chan struct{}) error {
	if d <= 0 { // timers that are due at once can crash the race detector in testing/synctest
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
