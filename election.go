package lockkeeper

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// An Election keeps one process, the leader, active while the others stand by. It is a mutex that the
// leader holds for as long as it works.
type Election struct{ lock *Lock }

// Election returns a leader election among all processes that use name. The name and options are as for
// [Client.Mutex], except that [WithMaxWait] has no effect. [Election.Run] waits as long as its context
// allows, even if replicas are down or the wait queue is full.
func (c *Client) Election(name string, opts ...Option) *Election {
	lock := c.Mutex(name, opts...)
	lock.maxWait = 0
	lock.failsOnTooFew = false
	if strings.HasPrefix(name, core.FlushLockPrefix) {
		lock.batchers = &c.batchers.flushWorker
	}

	return &Election{lock: lock}
}

// Run waits until this process is elected and then calls lead. If leadership is lost, it returns to
// standby. A standby takes over within milliseconds when the leader releases the lock, or when the TTL
// expires if the leader crashes.
//
// The context passed to lead is canceled, with a cause, before the lock can expire. lead should then
// stop immediately, because another process may be elected once the TTL expires. Run never overlaps
// calls to lead, and releases the lock only after lead returns.
//
// The result depends on how the election ends:
//
//   - If lead returns while this process is still the leader, Run returns its result. That may be nil
//     even if ctx is done.
//   - If ctx is done while this process is a standby, the error wraps ctx.Err().
//   - If the client is closed, the error matches [ErrClosed] and any error from lead.
//   - If leadership is lost while lead is stopping because of ctx or Close, the error matches [ErrLost].
//   - Otherwise Run returns only on a permanent error, such as a missing ACL permission.
func (e *Election) Run(ctx context.Context, lead func(ctx context.Context, lease *Lease) error) error {
	if lead == nil {
		return invalidf("nil function")
	}

	for {
		var term *Lease
		err := e.lock.Do(ctx, func(ctx context.Context, lease *Lease) error {
			term = lease
			return lead(ctx, lease)
		})
		if term == nil && errors.Is(err, ErrQueueFull) && backoff.Sleep(ctx, observeEvery, nil) == nil {
			continue
		}

		if term == nil && ctx.Err() != nil {
			return fmt.Errorf("lockkeeper: election %q: %w", e.lock.name, contextError(ctx))
		}

		// Check the lease, not the error: lead may return the loss of another lock.
		if term == nil || ctx.Err() != nil || !errors.Is(term.Err(), ErrLost) {
			return err
		}

		if e.lock.c.isClosed() {
			return joinLoss(err, ErrClosed)
		}

		e.lock.c.cfg.Logger.Info("stands by again", "name", e.lock.name, "error", err)
	}
}

// Leader returns the current leader, in one round trip. If there is none, the error matches
// [ErrNotHeld].
func (e *Election) Leader(ctx context.Context) (Holder, error) {
	s, err := e.state(ctx)
	if err != nil {
		return s.Holder, err
	}

	if !s.Held {
		return s.Holder, fmt.Errorf("%w: no process is elected for %q", ErrNotHeld, e.lock.name)
	}

	return s.Holder, nil
}

func (e *Election) state(ctx context.Context) (State, error) {
	if e.lock.err != nil {
		return State{}, e.lock.err
	}

	return e.lock.c.Inspect(ctx, e.lock.name)
}

// observeEvery is the poll interval of Observe, and of Run while the wait queue is full.
const observeEvery = 500 * time.Millisecond

// Observe yields the current leader and then each change, until ctx is done or the caller stops
// iterating. A zero [Holder] means that there is no leader. Observe polls twice a second, so it can
// miss a short term.
//
// It yields errors and continues, except after [ErrClosed]. The first result after an error is yielded
// even if the leader is unchanged.
func (e *Election) Observe(ctx context.Context) iter.Seq2[Holder, error] {
	return func(yield func(Holder, error) bool) {
		var last Holder
		for seen := false; ctx.Err() == nil; {
			s, err := e.state(ctx)
			switch {
			case ctx.Err() != nil:
				return
			case err != nil:
				seen = false
				if !yield(Holder{}, err) || errors.Is(err, ErrClosed) {
					return
				}
			case !seen || s.Holder != last:
				seen = true
				last = s.Holder
				if !yield(s.Holder, nil) {
					return
				}
			}

			_ = backoff.Sleep(ctx, observeEvery, nil) // the loop checks ctx
		}
	}
}
