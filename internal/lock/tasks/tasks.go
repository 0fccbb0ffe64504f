package tasks

import (
	"context"
	"sync"
)

// A Group has the goroutines of a client, and counts the work that Finish waits for. It is safe for concurrent use.
type Group struct {
	ctx        context.Context // ends with Stop
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	mu        sync.Mutex
	isClosing bool
	pending   int           // how many calls of BeginWork and BeginCall still lack their EndWork
	idle      chan struct{} // closed when nothing is pending; nil unless Finish waits for that
	deferred  []func()      // see RunWhenIdle
}

// New returns a group without any work.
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

// StartAwaited is Start for a function that Finish lets finish before it stops the other goroutines.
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

// BeginCall is BeginWork for a new call. It returns false after RefuseCalls.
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

// EndWork ends what BeginWork or BeginCall has begun.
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

// RunWhenIdle has f called by Finish, when all calls have ended. Before RefuseCalls, it does nothing.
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

// awaitIdle waits until nothing is pending. A WaitGroup would not do, because work may begin during the wait, such as
// the release of a lock that a late request has taken.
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

// Stop tells the goroutines to end. It takes the mutex, as Start does, so that no goroutine is added while Finish waits
// for the last one.
func (g *Group) Stop() {
	g.mu.Lock()
	defer g.mu.Unlock()

	g.cancel()
}

// IsStopped reports whether the group has stopped.
func (g *Group) IsStopped() bool { return g.ctx.Err() != nil }

// Context returns the context of the goroutines, which Stop ends.
func (g *Group) Context() context.Context { return g.ctx }

// WithValuesOf returns the context for requests that the client sends for a call in the background.
func (g *Group) WithValuesOf(caller context.Context) *Context {
	return &Context{Context: g.ctx, caller: caller}
}

// A Context ends when its group stops, and has the values of a caller's context, for the hooks of the Redis client.
type Context struct {
	context.Context
	caller context.Context
}

// Value returns the caller's value for a key.
func (c *Context) Value(key any) any {
	if own := c.Context.Value(key); own != nil { // package context finds the cause of the end in this way
		return own
	}

	return c.caller.Value(key)
}
