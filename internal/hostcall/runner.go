package hostcall

import (
	"context"
	"fmt"
	"runtime/debug"
	"sync"
	"time"
)

// hurriedPatience replaces Runner.Patience once the context of Flush is done.
const hurriedPatience = 500 * time.Millisecond

// A Runner calls the host's code in other goroutines, so that its callers can stop waiting for code that is blocked. It
// is safe for concurrent use, and has no goroutine while no call is pending.
//
// It tells blocked code from slow code by its progress. A round consists of the calls that are pending when it begins,
// and ends when any of them returns. Later calls don't count, because a blocked logger still returns quickly from the
// records that it filters out.
type Runner struct {
	// Patience is how long a round may last before the code counts as blocked.
	Patience time.Duration

	mu         sync.Mutex
	pending    int           // calls that are running or queued
	idle       chan struct{} // closed when pending returns to 0
	round      int
	roundBegan time.Time
	queue      []call // its first call is running
}

type call struct {
	f          func()
	firstRound int // the first round that it belongs to
}

// Run calls f, concurrently with other calls, and waits until it returns or the code is blocked. If the code is already
// blocked, Run returns false without calling f.
//
// If f panics during the wait, so does Run, because its caller may be prepared to recover. A later panic is discarded.
func (r *Runner) Run(f func()) bool {
	panicked := make(chan string, 1)
	returned := r.start(func() {
		defer func() {
			if value := recover(); value != nil {
				panicked <- fmt.Sprintf("%v\n\n%s", value, debug.Stack())
			}
		}()

		f()
	})
	if returned == nil {
		return false
	}

	r.await(context.Background(), returned)
	select {
	case report := <-panicked:
		panic(report)
	default:
		return true
	}
}

// Go calls f concurrently with other calls, or enqueues it if the code is blocked. It never waits.
func (r *Runner) Go(f func()) {
	if !r.TryGo(f) {
		r.Enqueue(f)
	}
}

// TryGo calls f in a new goroutine. If the code is blocked, it returns false without calling f.
func (r *Runner) TryGo(f func()) bool { return r.start(f) != nil }

// start calls f in a new goroutine, and returns a channel that is closed when it has returned. If the code is blocked,
// start returns nil without calling f.
func (r *Runner) start(f func()) <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.isBlockedLocked() {
		return nil
	}

	c := r.beginLocked(f)
	returned := make(chan struct{})
	go func() { // Run or Flush waits for it, unless the code is blocked
		defer close(returned)

		c.f()
		r.mu.Lock()
		defer r.mu.Unlock()

		r.endLocked(c)
	}()
	return returned
}

// Enqueue calls f after the calls that were enqueued before. It never waits, and never drops a call.
func (r *Runner) Enqueue(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()

	r.queue = append(r.queue, r.beginLocked(f))
	if len(r.queue) == 1 {
		go r.drain() // Flush waits for it
	}
}

// Flush waits until no call is pending or the code is blocked. A done ctx only shortens the patience, so that code which
// makes progress loses no calls when the process exits.
func (r *Runner) Flush(ctx context.Context) {
	r.mu.Lock()
	idle := r.idle
	r.mu.Unlock()
	if idle != nil {
		r.await(ctx, idle)
	}
}

// Pending returns the number of calls that are running or queued.
func (r *Runner) Pending() int {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.pending
}

// IsBlocked reports whether the current round has exceeded Patience.
func (r *Runner) IsBlocked() bool {
	r.mu.Lock()
	defer r.mu.Unlock()

	return r.isBlockedLocked()
}

func (r *Runner) isBlockedLocked() bool {
	return r.pending > 0 && time.Since(r.roundBegan) >= r.Patience
}

// drain runs the queued calls until none is left.
func (r *Runner) drain() {
	r.mu.Lock()
	for len(r.queue) > 0 {
		c := r.queue[0]
		r.mu.Unlock()
		c.f()
		r.mu.Lock()
		r.queue[0] = call{}
		r.queue = r.queue[1:]
		r.endLocked(c)
	}
	r.mu.Unlock()
}

func (r *Runner) beginLocked(f func()) call {
	c := call{f: f, firstRound: r.round + 1}
	r.pending++
	if r.pending == 1 {
		r.idle = make(chan struct{})
		r.beginRoundLocked()
	}

	return c
}

func (r *Runner) endLocked(c call) {
	if c.firstRound <= r.round {
		r.beginRoundLocked()
	}

	r.pending--
	if r.pending == 0 {
		close(r.idle)
		r.idle = nil
	}
}

func (r *Runner) beginRoundLocked() {
	r.round++
	r.roundBegan = time.Now()
}

// await waits until done is closed or the code is blocked.
func (r *Runner) await(ctx context.Context, done <-chan struct{}) {
	patience, hurry := r.Patience, ctx.Done()
	for {
		r.mu.Lock()
		left := patience - time.Since(r.roundBegan)
		r.mu.Unlock()
		if left <= 0 {
			return
		}

		select {
		case <-done:
			return
		case <-hurry:
			patience, hurry = min(patience, hurriedPatience), nil
		case <-time.After(left):
		}
	}
}
