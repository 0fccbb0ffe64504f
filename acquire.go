package lockkeeper

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// Try takes the lock if it is free, in one round trip, and does not wait. If the lock is held, the
// error matches ErrHeld and names the holder. If Redis gave no usable answer, it matches
// ErrUnavailable, and a lock that the request may have taken is given back in the background.
//
// It blocks for at most 3 s or until ctx's deadline. If the server is silent for half a second, Try asks
// again, because another server may have taken over, unless 2,000 calls do that already. Cancelling ctx does not interrupt a request that is
// on its way; a deadline does. On a slow link, a lock that waits for replicas has up to 6 s more for that,
// within ctx's deadline.
func (l *Lock) Try(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, acquireMode{until: core.Never})
}

// Acquire takes the lock, and waits for it while it has another holder or Redis can't be
// reached. ctx bounds the wait, never the hold. When the wait ends without
// the lock, the error matches ctx's error (or context.DeadlineExceeded for
// WithMaxWait) and ErrHeld, or ErrUnavailable if Redis gave no usable answer in the
// end. A refusal that waiting can't mend, such as a missing right, is returned at
// once.
//
// When ctx ends, Acquire returns at once, but it waits for its first request, for half a second at
// most. A call that was cancelled before its grant gets no lease: the lock is given back. Once the call has returned,
// it is in the way of no Try of this client.
//
// Waiters are served in the order in which they came, see "Waiting" in the package's documentation. If
// the line is full, the error matches ErrQueueFull and ErrHeld.
func (l *Lock) Acquire(ctx context.Context) (*Lease, error) {
	return l.acquire(ctx, acquireMode{waits: true, until: core.Never})
}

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
	if !l.c.tasks.beginCall() {
		return ErrClosed
	}
	defer l.c.tasks.endWork()
	lease, err := l.acquire(ctx, acquireMode{waits: true, isScoped: true, until: core.Never})
	if err != nil {
		return err
	}
	return lease.run(ctx, fn)
}

func (l *Lock) acquire(ctx context.Context, mode acquireMode) (*Lease, error) {
	if l.err != nil {
		return nil, l.err
	}
	if l.maxWait > 0 && mode.waits {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, l.maxWait)
		defer cancel()
	}
	if err := notStarted(ctx); err != nil {
		return nil, unavailable("acquire", l.name, err)
	}
	if !l.c.tasks.beginCall() {
		return nil, ErrClosed
	}
	defer l.c.tasks.endWork()
	began := l.c.clock.about()
	lease, err := l.obtain(ctx, l, mode)
	if err != nil {
		err = l.blameOutage(ctx, err, began)
		l.explainOwnHold(ctx, err)
	}
	if l.c.cfg.FailoverPause != 0 && (err == nil || errors.Is(err, ErrHeld)) {
		l.c.checkPause(ctx)
	}
	if l.c.cfg.Trace != nil && l.parts == nil { // All traces each of its locks
		l.traceAcquire(AcquireTrace{Context: ctx, Name: l.name, Wait: mode.waits, Took: l.c.clock.about().Sub(began), Lease: lease, Err: err})
	}
	return lease, err
}

// blameOutage returns the error of a call that has begun at began. Its last step may have had too little time to show a
// failure of Redis, because an outage had used up the rest, or had only just begun.
func (l *Lock) blameOutage(ctx context.Context, err error, began core.Instant) error {
	if !isCutOff(err) || errors.Is(err, ErrUnavailable) {
		return err
	}
	locks := l.parts
	if locks == nil {
		locks = []*Lock{l}
	}
	for _, lock := range locks {
		if failure := l.c.transport.failureSince(lock.keys[0], began); failure != nil {
			cause := cmp.Or(ended(ctx), context.DeadlineExceeded) // a request can notice the deadline before ctx does
			return acquireError(l.name, cause, nil, failure)
		}
	}
	return err
}

// traceAcquire calls Trace.Grant if the call has got a lease, and then Trace.Acquire.
func (l *Lock) traceAcquire(result AcquireTrace) {
	if result.Lease != nil {
		result.Lease.traceGrant()
	}
	if trace := l.c.cfg.Trace; trace.Acquire != nil {
		trace.Acquire(result)
	}
}

// obtainExclusive is the obtainFunc of a mutex.
func obtainExclusive(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error) {
	if mode.waits {
		return l.waitInLine(ctx, mode)
	}
	return l.try(ctx, mode)
}

// run runs fn under the lease, and releases it however fn ends.
func (l *Lease) run(ctx context.Context, fn func(ctx context.Context, lease *Lease) error) (err error) {
	bound, cancel := l.Bind(ctx)
	defer func() {
		lost := l.Err() // before the release, which ends it too
		cancel()
		rerr := l.Release(ctx)
		if lost == errPassed {
			lost = nil
		}
		switch {
		case lost == nil && errors.Is(rerr, ErrLost):
			lost = rerr
		case errors.Is(rerr, ErrUnavailable):
			l.lock.c.cfg.Logger.Warn("lock not released yet; a retry or its TTL frees it", "error", rerr)
		}
		err = joinLoss(err, lost)
	}()
	return fn(bound, l)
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
