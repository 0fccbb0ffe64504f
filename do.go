package lockkeeper

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// Do acquires the lock, calls fn, and releases the lock when fn returns or panics. The context passed
// to fn is canceled when ctx is done or the lease is lost, before the lock can expire. fn should then
// return promptly. [context.Cause] reports the reason.
//
// Do returns nil only if fn returned nil and the lock was held throughout. If the lease was lost, the
// error matches both [ErrLost] and any error from fn. If Do stops waiting while the lock is still held,
// the error matches [ErrSkipped]. If fn fails while the lease is valid, Do returns fn's own error value.
//
// If the lease is released before fn returns, even by fn itself, the error matches [ErrNotHeld]. To unlock
// early, use [Lock.Acquire] and [Lease.Bind] instead.
//
// It is not an error if Redis does not respond to the release, because the work completed under the
// lock. The release is retried in the background. See [Lease.Release] for how long Do waits for it.
func (l *Lock) Do(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) error {
	return l.do(ctx, acquireMode{waits: true, isReleasedByCall: true, until: core.Never}, fn)
}

// TryDo is like [Lock.Do], but doesn't wait for the lock. If the lock is held, it returns an error that
// matches [ErrSkipped] and [ErrHeld] without calling fn. It acquires the lock as [Lock.Try] does, with
// the same time limits and errors.
//
// Test for ErrSkipped to find out whether the work was left to another holder. TryDo also returns fn's
// error, so ErrHeld may refer to another lock that fn failed to acquire halfway through its work.
func (l *Lock) TryDo(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) error {
	return l.do(ctx, acquireMode{isReleasedByCall: true, until: core.Never}, fn)
}

func (l *Lock) do(ctx context.Context, mode acquireMode, fn func(ctx context.Context, lease *Lease) error) error {
	if fn == nil {
		return invalidf("nil function")
	}

	if !l.c.tasks.BeginCall() {
		return ErrClosed
	}

	defer l.c.tasks.EndWork()

	lease, err := l.acquire(ctx, mode)
	if held, ok := err.(*HeldError); ok {
		skipped := *held // Trace.Acquire may have kept the original
		skipped.markSkipped()
		return &skipped
	}

	if err != nil {
		return err
	}

	return withoutSkip(lease.run(ctx, fn))
}

// run runs fn under the lease, and releases it however fn ends.
func (l *Lease) run(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) (err error) {
	leaseCtx, cancel := l.Bind(ctx)
	defer func() {
		lost := l.Err() // read first, because Release also sets the lease's error
		cancel()
		if errors.Is(lost, ErrClosed) { // other goroutines may have bound the lease, as the tasks of a gocron leader do
			for _, part := range l.partsOrSelf() {
				part.awaitWork()
			}
		}

		releaseErr := l.Release(ctx)
		if lost == errPassed { // fn called Pass, so the lease wasn't lost
			lost = nil
		}

		switch {
		case lost == nil && errors.Is(releaseErr, ErrLost):
			lost = releaseErr
		case lost == ErrClosed && errors.Is(releaseErr, ErrLost):
			lost = joinLoss(releaseErr, ErrClosed)
		case errors.Is(releaseErr, ErrUnavailable):
			l.lock.c.cfg.Logger.Warn("lock not released yet; retrying until it expires", "error", releaseErr)
		}

		err = joinLoss(err, lost)
	}()

	return fn(leaseCtx, l)
}

// joinLoss adds the loss of the lease to the work's error, unless that contains it already.
func joinLoss(err, lost error) error {
	if lost == nil || errors.Is(err, lost) {
		return err
	}

	if err == nil {
		return lost
	}

	return errors.Join(err, lost)
}
