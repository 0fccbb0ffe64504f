package lockkeeper

import (
	"context"
	"sync"
)

// tasks has the goroutines of a client, and counts the work that Close waits for. It is safe for concurrent use.
type tasks struct {
	ctx        context.Context // ends when Close stops the goroutines
	cancel     context.CancelFunc
	goroutines sync.WaitGroup

	mu        sync.Mutex
	isClosing bool
	pending   int           // calls, their work in the background, and the functions of Do
	idle      chan struct{} // closed when nothing is pending; nil unless Close waits for that
	deferred  []func()      // see runWhenIdle
}

func newTasks() *tasks {
	t := new(tasks)
	t.ctx, t.cancel = context.WithCancel(context.Background())
	return t
}

// start runs f in a goroutine that Close stops and joins. It returns false if Close has done so already.
func (t *tasks) start(f func()) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.ctx.Err() != nil {
		return false
	}
	t.goroutines.Go(f)
	return true
}

// startAwaited is start for a function that Close lets finish before it stops the other goroutines.
func (t *tasks) startAwaited(f func()) bool {
	t.beginWork()
	isStarted := t.start(func() {
		defer t.endWork()
		f()
	})
	if !isStarted {
		t.endWork()
	}
	return isStarted
}

// beginCall is beginWork for a new call. It returns false if the client is closed.
func (t *tasks) beginCall() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isClosing {
		return false
	}
	t.pending++
	return true
}

// beginWork makes Close wait until endWork is called.
func (t *tasks) beginWork() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending++
}

func (t *tasks) endWork() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pending--
	if t.pending == 0 && t.idle != nil {
		close(t.idle)
		t.idle = nil
	}
}

// refuseCalls makes beginCall return false from now on.
func (t *tasks) refuseCalls() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.isClosing = true
}

// runWhenIdle has f called by finishWork, when all calls have ended. Unless the client is closing, it does nothing.
func (t *tasks) runWhenIdle(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.isClosing {
		t.deferred = append(t.deferred, f)
	}
}

// finishWork waits for all pending work. Only the first Close calls it.
func (t *tasks) finishWork() {
	t.awaitIdle()
	t.mu.Lock()
	deferred := t.deferred
	t.mu.Unlock()
	for _, f := range deferred {
		f()
	}
	t.awaitIdle()
}

// awaitIdle waits until nothing is pending. A WaitGroup would not do, because work may begin during the wait, such as
// the undo of a request that took a lock late.
func (t *tasks) awaitIdle() {
	t.mu.Lock()
	if t.pending == 0 {
		t.mu.Unlock()
		return
	}
	idle := make(chan struct{})
	t.idle = idle
	t.mu.Unlock()
	<-idle
}

// stop tells the goroutines to end. It takes the mutex, as start does, so that no goroutine is added while Close waits
// for the last one.
func (t *tasks) stop() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel()
}

// withValuesOf returns the context for requests that the client sends for a call in the background.
func (t *tasks) withValuesOf(caller context.Context) *backgroundContext {
	return &backgroundContext{Context: t.ctx, caller: caller}
}

// A backgroundContext ends with its client, and has the values of a caller's context, for the hooks of the Redis client.
type backgroundContext struct {
	context.Context
	caller context.Context
}

func (b *backgroundContext) Value(key any) any {
	if own := b.Context.Value(key); own != nil { // package context finds the cause of the end in this way
		return own
	}
	return b.caller.Value(key)
}
