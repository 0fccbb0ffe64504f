package lockkeeper

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/transport"
)

// This file paces the requests that a client sends in the background, so that its retries do not fill the connection pool
// during an outage. Such requests wait in a retry queue, which sends only a few at a time while they fail.

// A retryQueue sends the requests of one kind that have piled up for one server, as core.RetryQueue decides. It has one
// goroutine, and one for each request in flight. The client's mutex guards it.
type retryQueue struct {
	c      *Client
	key    retryQueueKey
	core   core.RetryQueue
	wakeUp chan struct{} // wakes its goroutine
}

type retryQueueKey struct {
	kind   retryKind
	server transport.Server
}

type retryKind int

const (
	undoRetry    retryKind = iota // releases of locks that failed calls may have acquired
	waiterRetry                   // requests of waiting calls, after a failure
	renewalRetry                  // renewals that came due while the server was failing
)

// A retryEntry is a request that waits in a retry queue without a goroutine.
type retryEntry struct {
	task  core.Task
	queue *retryQueue

	// prepare is called with the client's mutex when it is the request's turn. It returns the function that sends the
	// request and reports a failure, or nil if nothing has to be sent any more.
	prepare func(now core.Instant) (send func() (hasFailed bool))
}

func newRetryEntry(prepare func(core.Instant) func() bool) *retryEntry {
	r := &retryEntry{prepare: prepare}
	r.task = core.NewTask(r)
	return r
}

// scheduleLocked puts a request into the retry queue for the server of a key. c.mu must be held.
func (c *Client) scheduleLocked(r *retryEntry, kind retryKind, key string, due core.Instant) {
	r.cancelLocked()
	r.queue = c.retryQueueLocked(retryQueueKey{kind, c.health.ServerOf(key)})
	r.queue.core.Schedule(&r.task, due)
	nudge(r.queue.wakeUp)
}

// cancelLocked removes the request from its retry queue, if it is still queued. r may be nil.
func (r *retryEntry) cancelLocked() {
	if r != nil && r.task.IsWaiting() {
		r.queue.core.Remove(&r.task)
		nudge(r.queue.wakeUp)
	}
}

// retryQueueLocked returns a retry queue, creating it if necessary. One created after Close has timed out sends
// nothing.
func (c *Client) retryQueueLocked(key retryQueueKey) *retryQueue {
	if q := c.retryQueues[key]; q != nil {
		return q
	}

	q := &retryQueue{c: c, key: key, core: core.NewRetryQueue(1), wakeUp: make(chan struct{}, 1)}
	c.retryQueues[key] = q
	if key.kind == renewalRetry { // renew concurrently, so that one dead connection doesn't lose every lease
		q.core = core.NewRetryQueue(core.MaxSending)
		c.tasks.Start(q.run)
		return q
	}

	c.tasks.StartAwaited(q.run) // Close waits, because it must release what these requests acquire
	return q
}

// run sends the requests until none is left, or Close gives up.
func (q *retryQueue) run() {
	for {
		pause, isDone := q.sendDue()
		if isDone || backoff.Sleep(q.c.tasks.Context(), pause, q.wakeUp) != nil {
			return
		}
	}
}

// sendDue starts the requests whose turn it is. It returns the time until the next one.
func (q *retryQueue) sendDue() (pause time.Duration, isDone bool) {
	c := q.c
	c.mu.Lock()
	defer c.mu.Unlock()

	now := c.clock.Now()
	task, wake := q.core.Next(now)
	for ; task != nil; task, wake = q.core.Next(now) {
		if send := task.Of.(*retryEntry).prepare(now); send != nil {
			q.core.Sent()
			c.tasks.Start(func() { q.noteEnd(send()) })
		}
	}

	if q.core.IsDone(now) {
		delete(c.retryQueues, q.key)
		return 0, true
	}

	return wake.Sub(now), false
}

func (q *retryQueue) noteEnd(hasFailed bool) {
	c := q.c
	c.mu.Lock()
	defer c.mu.Unlock()

	q.core.Ended(c.clock.Now(), hasFailed)
	nudge(q.wakeUp)
}
