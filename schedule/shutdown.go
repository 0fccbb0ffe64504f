package schedule

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// A shutdown can begin between the claim of a run and its start. No other scheduler can then run a guarded tick or a
// trigger, so this one starts it, provided that the run may finish.

// startGrace is how long the requests that start a run can continue after a shutdown has begun.
const startGrace = 5 * time.Second

// startsDuringShutdown reports whether a claimed run starts even if a shutdown has begun. A job with a semaphore always
// does. Otherwise, a shutdown that begins as its slot arrives would lose the tick that has waited for that slot.
func (r *runner) startsDuringShutdown() bool { return r.cfg.FinishRuns || r.hasSemaphore() }

// withStartGrace returns the context for the requests that start a run. If the run starts during a shutdown, the
// context outlasts that by startGrace.
func (r *runner) withStartGrace(ctx context.Context) (context.Context, context.CancelFunc) {
	if !r.startsDuringShutdown() || isRunAborted(ctx) {
		return ctx, func() {}
	}

	startCtx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if !isRunAborted(ctx) {
			_ = sleep(startCtx, startGrace) // returns early once the requests are complete
		}

		cancel()
	})
	return startCtx, func() {
		stop()
		cancel()
	}
}

// isRunAborted reports whether a lost lock, an operator or a time limit has canceled ctx, as opposed to a shutdown.
func isRunAborted(ctx context.Context) bool {
	cause := context.Cause(ctx)
	return errors.Is(cause, lockkeeper.ErrLost) || errors.Is(cause, ErrStopped) ||
		errors.Is(cause, errTimeout) || errors.Is(cause, errMaxHold)
}
