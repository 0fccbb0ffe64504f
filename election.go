package lockkeeper

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// An Election keeps one of many processes active and the others standing by. It is
// a mutex that is held for as long as its holder works.
type Election struct{ lock *Lock }

// Election describes an election among all processes that use the same name. Name and options follow
// the rules of Mutex. WithMaxWait has no effect: Run stands by for as long as its context allows, also
// while replicas are away or the line is full.
func (c *Client) Election(name string, opts ...Option) *Election {
	lock := c.Mutex(name, opts...)
	lock.maxWait, lock.failsOnTooFew = 0, false
	if strings.HasPrefix(name, core.FlushLockPrefix) {
		lock.batchers = &c.batchers.flushWorker
	}
	return &Election{lock: lock}
}

// Run stands by until this process is elected, runs lead, and stands by again if leadership is lost. It
// takes over within milliseconds when the active process releases the lock, and at the end of the TTL
// when that process has died.
//
// lead's context ends, with the cause, before leadership can be lost. lead should then stop at once,
// because another process may be active from the end of the TTL on. lead never runs twice at a time.
// Leadership is given up only after lead has returned.
//
// Run blocks. It returns nil when lead returned nil while elected, lead's error when
// it returned one while elected, ctx's error when ctx ended, and otherwise only
// errors that waiting can't mend, such as a missing right.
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
		if c := e.lock.c; term == nil && errors.Is(err, ErrQueueFull) && c.clock.SleepUntil(ctx, c.clock.Now().Add(observeEvery)) == nil {
			continue
		}
		if term == nil && ctx.Err() != nil {
			return fmt.Errorf("lockkeeper: election %q: %w", e.lock.name, contextError(ctx))
		}
		// Check the lease, not the error: lead may return the loss of another lock.
		if term == nil || ctx.Err() != nil || !errors.Is(term.Err(), ErrLost) {
			return err
		}
		e.lock.c.cfg.Logger.Info("stands by again", "name", e.lock.name, "error", err)
	}
}

// Leader returns the process that is elected now, in one round trip, or an error that
// matches ErrNotHeld if none is.
func (e *Election) Leader(ctx context.Context) (Holder, error) {
	s, err := e.state(ctx)
	if err == nil && !s.Held {
		err = fmt.Errorf("%w: no process is elected for %q", ErrNotHeld, e.lock.name)
	}
	return s.Holder, err
}

func (e *Election) state(ctx context.Context) (State, error) {
	if e.lock.err != nil {
		return State{}, e.lock.err
	}
	return e.lock.c.Inspect(ctx, e.lock.name)
}

// observeEvery is the time between two requests of Observe, and of Run while the line is full.
const observeEvery = 500 * time.Millisecond

// Observe yields the elected process, now and at every change, until ctx ends or the loop is left. The zero
// Holder means that no process is elected. Observe asks twice a second, so it can miss a short term. It yields
// errors and goes on, except after ErrClosed; the first answer after an error is yielded again.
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
				seen, last = true, s.Holder
				if !yield(s.Holder, nil) {
					return
				}
			}
			c := e.lock.c
			if c.clock.SleepUntil(ctx, c.clock.Now().Add(observeEvery)) != nil {
				return
			}
		}
	}
}
