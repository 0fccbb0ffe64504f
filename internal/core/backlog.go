package core

import "time"

const (
	// MaxSending is how many requests of a backlog are on their way while the server answers: enough to fill the
	// requests that travel together.
	MaxSending = 256

	// backlogRest is the pause after a failure, for servers that fail at once.
	backlogRest = 25 * time.Millisecond
)

// A Backlog has requests of one kind for one server, which a client sends without a caller. It sends few of them at
// a time until one succeeds, then many, and few again after a failure. So a failure costs the same however long the
// backlog is.
type Backlog struct {
	tasks     heap[*Task]
	least     int // how many may be on their way without a success
	limit     int
	sending   int
	restUntil Instant
	isFailing bool // the last request failed
}

// A Task is a request in a backlog.
type Task struct {
	Of any // the root package's object

	due Instant
	at  int // in the heap; -1 outside
}

// NewTask returns a task that is in no backlog.
func NewTask(of any) Task { return Task{Of: of, at: -1} }

// IsWaiting reports whether the task is in a backlog.
func (t *Task) IsWaiting() bool { return t.at >= 0 }

func (t *Task) next() Instant { return t.due }
func (t *Task) spot() *int    { return &t.at }

// NewBacklog returns an empty backlog that sends least requests at a time while the server fails.
func NewBacklog(least int) Backlog { return Backlog{least: least, limit: least} }

// Schedule adds a task that is sent at due or later, or changes that time.
func (b *Backlog) Schedule(t *Task, due Instant) {
	b.tasks.remove(t)
	t.due = due
	b.tasks.add(t)
}

// Remove removes a task if it still waits.
func (b *Backlog) Remove(t *Task) { b.tasks.remove(t) }

// IsDone reports whether no task waits or is on its way, and a new one would not have to wait for a pause.
func (b *Backlog) IsDone(now Instant) bool {
	return len(b.tasks) == 0 && b.sending == 0 && now >= b.restUntil
}

// Next removes and returns the task to send now. If there is none, it returns when to call Next again, unless
// another method is called before.
func (b *Backlog) Next(now Instant) (t *Task, wake Instant) {
	switch {
	case now < b.restUntil:
		return nil, b.restUntil
	case len(b.tasks) == 0 || b.sending >= b.limit:
		return nil, Never
	case now < b.tasks[0].at:
		return nil, b.tasks[0].at
	}
	t = b.tasks[0].x
	b.tasks.remove(t)
	return t, now
}

// Sent records that the request of a task is on its way.
func (b *Backlog) Sent() { b.sending++ }

// Ended records the end of a request.
func (b *Backlog) Ended(now Instant, hasFailed bool) {
	b.sending--
	b.isFailing = hasFailed
	b.limit = MaxSending
	b.restUntil = now
	if hasFailed {
		b.limit = b.least
		b.restUntil = now.Add(backlogRest)
	}
}
