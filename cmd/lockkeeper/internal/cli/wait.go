package cli

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// RequestTimeout bounds one request to Redis.
const RequestTimeout = 5 * time.Second

// PollInterval is how often a waiting command polls Redis.
const PollInterval = 200 * time.Millisecond

// Sleep waits for d. It returns ctx.Err() if ctx is done first.
func Sleep(ctx context.Context, d time.Duration) error {
	if backoff.Sleep(ctx, d, nil) != nil {
		return ctx.Err()
	}

	return nil
}

// TimedOut reports whether the deadline of a context has passed. A request can fail because of the
// deadline a moment before ctx.Err returns it.
func TimedOut(ctx context.Context) bool {
	deadline, ok := ctx.Deadline()
	return ok && !time.Now().Before(deadline)
}

// WithTimeoutFlag returns a context that expires after the value of a --timeout flag, for which 0 means no limit.
func WithTimeoutFlag(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout <= 0 {
		return ctx, func() {}
	}

	return context.WithTimeout(ctx, timeout)
}
