package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// This file is a cheaper context.WithDeadline for requests. It starts no timer unless the Redis client calls Done, and it
// reuses timers. Unlike a usual context, it does not end when the caller's context is cancelled.

// A requestContext is the context of one request: the caller's values, and a deadline. It sets an alarm only
// if the Redis client calls Done.
type requestContext struct {
	context.Context // the caller's, for its values
	deadline        time.Time
	idleTimers      *sync.Pool

	once  sync.Once
	over  atomic.Bool // the request has returned
	ended <-chan struct{}
	timer *deadlineTimer // closes ended; nil if Done was not called before it was over
}

func (r *requestContext) Deadline() (time.Time, bool) { return r.deadline, true }

func (r *requestContext) Done() <-chan struct{} {
	r.once.Do(func() {
		r.timer, _ = r.idleTimers.Get().(*deadlineTimer)
		if r.timer == nil {
			r.timer = new(deadlineTimer)
		}

		r.ended = r.timer.set(r.deadline)
	})
	if r.ended == nil { // free has come first, so the request is over
		ended := make(chan struct{})
		close(ended)
		return ended
	}

	return r.ended
}

// Err is never nil once Done is closed: package context panics at a parent that
// ends without an error, and its goroutines may look after the request is over.
func (r *requestContext) Err() error {
	switch {
	case time.Until(r.deadline) <= 0:
		return context.DeadlineExceeded
	case r.over.Load():
		return context.Canceled
	}

	return nil
}

// free ends the request.
func (r *requestContext) free() {
	if r.over.Swap(true) {
		return
	}

	r.once.Do(func() {}) // waits for a running Done, and keeps a later one from setting an alarm
	if r.timer != nil {
		r.timer.clear() // for contexts that a Redis client has derived from it
		r.idleTimers.Put(r.timer)
	}
}

// An deadlineTimer closes a channel at a deadline, for one request after another. Its timer is left running between them, because
// starting a timer often wakes another thread, which costs more than the rest of a request's work in this package.
type deadlineTimer struct {
	mu       sync.Mutex
	ended    chan struct{} // nil once it is closed
	deadline time.Time
	timer    *time.Timer
	firesAt  time.Time // zero unless the timer runs
}

// set returns a channel that is closed at the deadline, or by clear.
func (a *deadlineTimer) set(deadline time.Time) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.ended, a.deadline = make(chan struct{}), deadline
	if a.firesAt.IsZero() || a.firesAt.After(deadline) {
		a.startTimerLocked()
	}

	return a.ended
}

func (a *deadlineTimer) startTimerLocked() {
	a.firesAt = a.deadline
	if a.timer == nil {
		a.timer = time.AfterFunc(time.Until(a.deadline), a.fire)
		return
	}

	a.timer.Reset(time.Until(a.deadline))
}

func (a *deadlineTimer) fire() {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.firesAt = time.Time{}
	if a.ended != nil && time.Until(a.deadline) > 0 { // the timer was started for an earlier request
		a.startTimerLocked()
		return
	}

	a.clearLocked()
}

func (a *deadlineTimer) clear() {
	a.mu.Lock()
	defer a.mu.Unlock()

	a.clearLocked()
}

func (a *deadlineTimer) clearLocked() {
	if a.ended != nil {
		close(a.ended)
		a.ended = nil
	}
}
