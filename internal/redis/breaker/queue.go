package breaker

import (
	"cmp"
	"container/list"
	"context"
	"time"
)

// A Priority determines the order in which queued requests are admitted.
type Priority int

const (
	PriorityNormal Priority = iota
	PriorityUrgent          // renews a lease, or enables batching of other requests
	PriorityRetry           // retries or undoes a failed request, or was queued through an outage
)

type priorityKey struct{}

// WithPriority returns a context for requests with this priority.
func WithPriority(ctx context.Context, p Priority) context.Context {
	return context.WithValue(ctx, priorityKey{}, p)
}

// PriorityOf returns the priority of a request with this context.
func PriorityOf(ctx context.Context) Priority {
	p, _ := ctx.Value(priorityKey{}).(Priority)
	return p
}

// A waiter is a queued request.
type waiter struct {
	ctx      context.Context
	key      string
	queuedAt time.Time
	deadline time.Time // zero if there is none
	queue    *list.List
	element  *list.Element

	decided chan struct{} // closed when permit or err is set
	permit  permit
	err     error
}

// One in every backlogTurn admissions prefers the backlog to normal requests, so that a busy client doesn't starve it.
const backlogTurn = 16

// queues holds one FIFO queue of waiters per priority.
type queues struct {
	byPriority [PriorityRetry + 1]list.List
	popped     int
}

func (q *queues) countNew() int {
	return q.byPriority[PriorityUrgent].Len() + q.byPriority[PriorityNormal].Len()
}

func (q *queues) isEmpty() bool { return q.countNew() == 0 && q.byPriority[PriorityRetry].Len() == 0 }

func (q *queues) push(w *waiter, p Priority) {
	w.queue = &q.byPriority[p]
	w.element = w.queue.PushBack(w)
}

// remove dequeues w if it is still queued.
func (q *queues) remove(w *waiter) { w.queue.Remove(w.element) }

// pop dequeues the next waiter. q must not be empty.
func (q *queues) pop() *waiter {
	q.popped++
	isBacklogsTurn := q.popped%backlogTurn == 0 && q.byPriority[PriorityRetry].Len() > 0
	p := PriorityRetry
	switch {
	case q.byPriority[PriorityUrgent].Len() > 0:
		p = PriorityUrgent
	case q.byPriority[PriorityNormal].Len() > 0 && !isBacklogsTurn:
		p = PriorityNormal
	}

	queue := &q.byPriority[p]
	return queue.Remove(queue.Front()).(*waiter)
}

// demoteToRetry gives all normal waiters PriorityRetry.
func (q *queues) demoteToRetry() {
	for normal := &q.byPriority[PriorityNormal]; normal.Len() > 0; {
		q.push(normal.Remove(normal.Front()).(*waiter), PriorityRetry)
	}
}

// rejectUpTo fails all requests that were queued at or before cutoff.
func (q *queues) rejectUpTo(cutoff time.Time, err error) {
	for p := range q.byPriority {
		for e := q.byPriority[p].Front(); e != nil; {
			w := e.Value.(*waiter)
			e = e.Next()
			if !w.queuedAt.After(cutoff) {
				q.remove(w)
				w.err = err
				close(w.decided)
			}
		}
	}
}

// latest returns the last waiter with the highest priority. There must be a waiter.
func (q *queues) latest() *waiter {
	last := cmp.Or(q.byPriority[PriorityUrgent].Back(), q.byPriority[PriorityNormal].Back(), q.byPriority[PriorityRetry].Back())
	return last.Value.(*waiter)
}
