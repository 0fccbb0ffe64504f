package lockkeeper

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// Do acquires the lock, runs fn while it is held, and releases it when fn has
// returned or panicked. fn's context ends, with the cause, when ctx does and before
// the lock can be lost; fn should return soon then.
//
// Do returns nil only if fn returned nil and the lock was held until then. If the
// lease was lost, the error matches ErrLost, and fn's error as well. A release that
// Redis did not answer is no error: the work was done under the lock, and the release
// goes on in the background. [Lease.Release] says how long Do waits for it.
func (l *Lock) Do(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) error {
	if fn == nil {
		return invalidf("nil function")
	}
	if !l.c.tasks.BeginCall() {
		return ErrClosed
	}
	defer l.c.tasks.EndWork()
	lease, err := l.acquire(ctx, acquireMode{waits: true, isReleasedByCall: true, until: core.Never})
	if err != nil {
		return err
	}
	return lease.run(ctx, fn)
}

// run runs fn under the lease, and releases it however fn ends.
func (l *Lease) run(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) (err error) {
	leaseCtx, cancel := l.Bind(ctx)
	defer func() {
		lost := l.Err() // read first, because Release also sets the lease's error
		cancel()
		if lost == ErrClosed { // other goroutines may have bound the lease, as the tasks of a gocron leader do
			for _, part := range l.partsOrSelf() {
				part.awaitWork()
			}
		}
		releaseErr := l.Release(ctx)
		if lost == errPassed { // fn has handed the lease on, which is no loss
			lost = nil
		}
		switch {
		case lost == nil && errors.Is(releaseErr, ErrLost):
			lost = releaseErr
		case errors.Is(releaseErr, ErrUnavailable):
			l.lock.c.cfg.Logger.Warn("lock not released yet; a retry or its TTL frees it", "error", releaseErr)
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
