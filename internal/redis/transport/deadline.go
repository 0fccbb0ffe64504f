package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
)

// This file implements a cheaper context.WithDeadline for requests. It reuses timers, and starts one only if the Redis
// client calls Done. Unlike a standard context, it isn't canceled along with its parent.

// A requestContext carries the caller's values and one request's deadline.
type requestContext struct {
	context.Context // the caller's, for its values
	deadline        time.Time
	sent            core.Instant
	idleTimers      *sync.Pool

	once  sync.Once
	over  atomic.Bool // the request has returned
	ended <-chan struct{}
	timer *deadlineTimer // closes ended; nil unless Done was called before free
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

	if r.ended == nil { // free was called first
		ended := make(chan struct{})
		close(ended)
		return ended
	}

	return r.ended
}

// Err is never nil once Done is closed. Package context panics if a parent is done without an error, and its goroutines
// may check this after the request has returned.
func (r *requestContext) Err() error {
	switch {
	case time.Until(r.deadline) <= 0:
		return context.DeadlineExceeded
	case r.over.Load():
		return context.Canceled
	}

	return nil
}

// free cancels the context and recycles its timer.
func (r *requestContext) free() {
	if r.over.Swap(true) {
		return
	}

	r.once.Do(func() {}) // waits for a concurrent Done, and prevents later ones from starting a timer
	if r.timer != nil {
		r.timer.clear() // cancels any contexts that the Redis client derived from r
		r.idleTimers.Put(r.timer)
	}
}

// A deadlineTimer closes a channel at a deadline, and is reused by successive requests. The timer keeps running between
// them, because starting one often wakes another thread, which costs more than all of this package's other work on a
// request.
type deadlineTimer struct {
	mu       sync.Mutex
	ended    chan struct{} // nil once it is closed
	deadline time.Time
	timer    *time.Timer
	firesAt  time.Time // zero unless the timer runs
}

// set returns a channel that is closed at the deadline, or by clear.
func (d *deadlineTimer) set(deadline time.Time) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.ended, d.deadline = make(chan struct{}), deadline
	if d.firesAt.IsZero() || d.firesAt.After(deadline) {
		d.startTimerLocked()
	}

	return d.ended
}

func (d *deadlineTimer) startTimerLocked() {
	d.firesAt = d.deadline
	if d.timer == nil {
		d.timer = time.AfterFunc(time.Until(d.deadline), d.fire)
		return
	}

	d.timer.Reset(time.Until(d.deadline))
}

func (d *deadlineTimer) fire() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.firesAt = time.Time{}
	if d.ended != nil && time.Until(d.deadline) > 0 { // the timer was started for an earlier request
		d.startTimerLocked()
		return
	}

	d.clearLocked()
}

func (d *deadlineTimer) clear() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.clearLocked()
}

func (d *deadlineTimer) clearLocked() {
	if d.ended != nil {
		close(d.ended)
		d.ended = nil
	}
}
