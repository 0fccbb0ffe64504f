package main

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"
)

// lockFree takes a free lock outside of a measurement. On a busy machine some libraries fail
// or get stuck, so it repeats such calls.
func lockFree(ctx context.Context, m mutex) (err error) {
	for range 20 {
		// No deadline, here and below: with one, rueidislock releases the lock when it passes.
		locking, cancel := context.WithCancel(ctx)
		late := time.AfterFunc(stuckAfter, cancel)
		err = m.lock(locking)
		switch inTime := late.Stop(); {
		case err == nil && inTime:
			return nil
		case err == nil:
			_ = m.unlock(ctx) // the hold may have ended with its context
			err = locking.Err()
		}

		if ctx.Err() != nil {
			return ctx.Err()
		}
	}

	return fmt.Errorf("could not take a free lock: %w", err)
}

// A hold is a lock that is held for long. If its library does not renew it, a goroutine does,
// as in a user's program.
type hold struct {
	name    string
	mutex   mutex
	stuck   bool                  // the lock call failed or took too long
	failure atomic.Pointer[error] // the first error of taking or renewing the lock
	renewed chan struct{}         // closed when the goroutine has ended; nil without one
}

func (h *hold) fail(err error) { h.failure.CompareAndSwap(nil, &err) }

// take takes the lock and renews it until ctx ends or a renewal fails.
func (h *hold) take(ctx context.Context, ttl time.Duration) {
	ctx, cancel := context.WithCancel(ctx)
	late := time.AfterFunc(takeWithin, cancel)
	err := h.mutex.lock(ctx)
	if !late.Stop() || err != nil {
		h.stuck = true
		if err != nil {
			h.fail(err)
		}

		return
	}

	h.keep(ctx, ttl)
}

// keep renews every third of the TTL if the library does not.
func (h *hold) keep(ctx context.Context, ttl time.Duration) {
	r, needed := h.mutex.(renewer)
	if !needed {
		return
	}

	h.renewed = make(chan struct{})
	go func() {
		defer close(h.renewed)

		tick := time.NewTicker(ttl / 3)
		defer tick.Stop()

		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}

			if err := r.renew(ctx); err != nil {
				if ctx.Err() == nil {
					h.fail(err)
				}

				return
			}
		}
	}()
}

// believed returns nil as long as the holder does not know that it has lost the lock.
func (h *hold) believed() error {
	if err := h.failure.Load(); err != nil {
		return *err
	}

	if w, ok := h.mutex.(watched); ok {
		return w.err()
	}

	return nil
}
