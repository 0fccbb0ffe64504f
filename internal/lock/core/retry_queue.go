package core

import "time"

const (
	// MaxSending is the limit on a retry queue's in-flight requests while the server responds: enough to fill the
	// request batches.
	MaxSending = 256

	// failurePause is the delay after a failure, for servers that fail immediately.
	failurePause = 25 * time.Millisecond
)

// A RetryQueue holds background requests of one kind for one server. It keeps few in flight until one succeeds, then
// many, and few again after a failure. The cost of a failure is therefore independent of the queue's length.
type RetryQueue struct {
	tasks     heap[*Task]
	least     int // how many may be in flight without a success
	limit     int
	sending   int
	restUntil Instant
	isFailing bool // the last request failed
}

// A Task is a request in a retry queue.
type Task struct {
	Of any // the root package's object

	due Instant
	at  int // in the heap; -1 outside
}

// NewTask returns a task that is in no retry queue.
func NewTask(of any) Task { return Task{Of: of, at: -1} }

// IsWaiting reports whether the task is in a retry queue.
func (t *Task) IsWaiting() bool { return t.at >= 0 }

func (t *Task) next() Instant { return t.due }
func (t *Task) spot() *int    { return &t.at }

// NewRetryQueue returns an empty retry queue that sends least requests at a time while the server fails.
func NewRetryQueue(least int) RetryQueue { return RetryQueue{least: least, limit: least} }

// Schedule adds a task that is sent at due or later, or changes that time.
func (q *RetryQueue) Schedule(t *Task, due Instant) {
	q.tasks.remove(t)
	t.due = due
	q.tasks.add(t)
}

// Remove removes a task if it is still queued.
func (q *RetryQueue) Remove(t *Task) { q.tasks.remove(t) }

// IsDone reports whether no task waits or is in flight, and a new one would not have to wait for a pause.
func (q *RetryQueue) IsDone(now Instant) bool {
	return len(q.tasks) == 0 && q.sending == 0 && now >= q.restUntil
}

// Next removes and returns the task to send now. If there is none, it returns when to call Next again, unless another
// method is called first.
func (q *RetryQueue) Next(now Instant) (t *Task, wake Instant) {
	switch {
	case now < q.restUntil:
		return nil, q.restUntil
	case len(q.tasks) == 0 || q.sending >= q.limit:
		return nil, Never
	case now < q.tasks[0].at:
		return nil, q.tasks[0].at
	}

	t = q.tasks[0].x
	q.tasks.remove(t)
	return t, now
}

// Sent records that the request of a task is in flight.
func (q *RetryQueue) Sent() { q.sending++ }

// Ended records the end of a request.
func (q *RetryQueue) Ended(now Instant, hasFailed bool) {
	q.sending--
	q.isFailing = hasFailed
	q.limit = MaxSending
	q.restUntil = now
	if hasFailed {
		q.limit = q.least
		q.restUntil = now.Add(failurePause)
	}
}
