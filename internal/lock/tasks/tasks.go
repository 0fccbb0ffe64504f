package tasks

import (
	"context"
	"sync"
)

// A Group tracks a client's goroutines and pending work. It is safe for concurrent use.
type Group struct {
	ctx        context.Context // canceled by Stop
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	mu        sync.Mutex
	isClosing bool
	pending   int           // BeginWork and BeginCall calls without a matching EndWork
	idle      chan struct{} // closed when pending reaches 0; nil unless Finish is waiting
	deferred  []func()      // see RunWhenIdle
}

// New returns an empty group.
func New() *Group {
	g := new(Group)
	g.ctx, g.cancel = context.WithCancel(context.Background())
	return g
}

// Start runs f in a goroutine that Finish stops and joins. It returns false if the group has stopped.
func (g *Group) Start(f func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.ctx.Err() != nil {
		return false
	}

	g.goroutines.Go(f)
	return true
}

// StartAwaited is like Start, but Finish waits for f to return before stopping the other goroutines.
func (g *Group) StartAwaited(f func()) bool {
	g.BeginWork()
	isStarted := g.Start(func() {
		defer g.EndWork()

		f()
	})
	if !isStarted {
		g.EndWork()
	}

	return isStarted
}

// BeginCall is like BeginWork, but does nothing and returns false after RefuseCalls.
func (g *Group) BeginCall() bool {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.isClosing {
		return false
	}

	g.pending++
	return true
}

// BeginWork makes Finish wait until EndWork is called.
func (g *Group) BeginWork() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.pending++
}

// EndWork marks the work of one BeginWork or BeginCall as complete.
func (g *Group) EndWork() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.pending--
	if g.pending == 0 && g.idle != nil {
		close(g.idle)
		g.idle = nil
	}
}

// RefuseCalls makes BeginCall return false from now on.
func (g *Group) RefuseCalls() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.isClosing = true
}

// RunWhenIdle registers f for Finish to run once all calls have returned. It does nothing before RefuseCalls.
func (g *Group) RunWhenIdle(f func()) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.isClosing {
		g.deferred = append(g.deferred, f)
	}
}

// Finish waits for all pending work, and then stops and joins the goroutines. It may be called only once.
func (g *Group) Finish() {
	g.awaitIdle()

	g.mu.Lock()
	deferred := g.deferred
	g.mu.Unlock()

	for _, f := range deferred {
		f()
	}

	g.awaitIdle()
	g.Stop()
	g.goroutines.Wait()
}

// awaitIdle blocks until no work is pending. It can't use a WaitGroup, because work may be added during the wait, such
// as releasing a lock that a delayed request acquired.
func (g *Group) awaitIdle() {
	g.mu.Lock()
	if g.pending == 0 {
		g.mu.Unlock()
		return
	}

	idle := make(chan struct{})
	g.idle = idle
	g.mu.Unlock()

	<-idle
}

// Stop cancels the group's context. It holds the mutex, so that Start can't add a goroutine while Finish is waiting for
// the last one.
func (g *Group) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.cancel()
}

// IsStopped reports whether the group has stopped.
func (g *Group) IsStopped() bool { return g.ctx.Err() != nil }

// Context returns the group's context, which Stop cancels.
func (g *Group) Context() context.Context { return g.ctx }

// WithValuesOf returns a context for background requests made on behalf of a caller.
func (g *Group) WithValuesOf(caller context.Context) *Context {
	return &Context{Context: g.ctx, caller: caller}
}

// A Context is canceled when its group stops, but carries a caller's values for the Redis client's hooks.
type Context struct {
	context.Context
	caller context.Context
}

// Value returns the caller's value for a key.
func (c *Context) Value(key any) any {
	if own := c.Context.Value(key); own != nil { // context.Cause relies on this lookup
		return own
	}

	return c.caller.Value(key)
}
