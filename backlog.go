package lockkeeper

import (
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/transport"
)

// This file paces the requests that a client sends in the background, so that its retries do not fill the connection pool
// during an outage. Such requests wait in a queue, the backlog, which sends only a few at a time while they fail.

// A backlog sends the requests of one kind that have piled up for one server, as core.Backlog decides. It has one
// goroutine, and one for each request on its way. The client's mutex guards it.
type backlog struct {
	c      *Client
	key    backlogKey
	core   core.Backlog
	wakeUp chan struct{} // wakes its goroutine
}

type backlogKey struct {
	kind   backlogKind
	server transport.Server
}

type backlogKind int

const (
	undoBacklog    backlogKind = iota // releases of what failed calls may have taken
	lineBacklog                       // requests of waiting calls, after a failure
	renewalBacklog                    // renewals that came due while the server was failing
)

// A backlogEntry is a request that waits in a backlog without a goroutine.
type backlogEntry struct {
	task    core.Task
	backlog *backlog

	// prepare is called with the client's mutex when it is the request's turn. It returns the function that sends the
	// request and reports a failure, or nil if nothing has to be sent any more.
	prepare func(now core.Instant) (send func() (hasFailed bool))
}

func newBacklogEntry(prepare func(core.Instant) func() bool) *backlogEntry {
	r := &backlogEntry{prepare: prepare}
	r.task = core.NewTask(r)
	return r
}

// scheduleLocked puts a request into the backlog for the server of a key. c.mu must be held.
func (c *Client) scheduleLocked(r *backlogEntry, kind backlogKind, key string, due core.Instant) {
	r.cancelLocked()
	r.backlog = c.backlogLocked(backlogKey{kind, c.health.ServerOf(key)})
	r.backlog.core.Schedule(&r.task, due)
	r.backlog.wake()
}

// cancelLocked takes the request out of its backlog, if it still waits there. r may be nil.
func (r *backlogEntry) cancelLocked() {
	if r != nil && r.task.IsWaiting() {
		r.backlog.core.Remove(&r.task)
		r.backlog.wake()
	}
}

// backlogLocked returns a backlog, which may be a new one. After Close has given up, a new one sends nothing.
func (c *Client) backlogLocked(key backlogKey) *backlog {
	if b := c.backlogs[key]; b != nil {
		return b
	}
	b := &backlog{c: c, key: key, core: core.NewBacklog(1), wakeUp: make(chan struct{}, 1)}
	c.backlogs[key] = b
	if key.kind == renewalBacklog { // renewals go side by side, so that one dead connection does not cost all leases
		b.core = core.NewBacklog(core.MaxSending)
		c.tasks.Start(b.run)
		return b
	}
	c.tasks.StartAwaited(b.run) // Close waits, because it has to release what these requests take
	return b
}

func (b *backlog) wake() {
	select {
	case b.wakeUp <- struct{}{}:
	default:
	}
}

// run sends the requests until none is left, or Close gives up.
func (b *backlog) run() {
	for {
		pause, isDone := b.sendDue()
		if isDone || backoff.Sleep(b.c.tasks.Context(), pause, b.wakeUp) != nil {
			return
		}
	}
}

// sendDue starts the requests whose turn it is. It returns the time until the next one.
func (b *backlog) sendDue() (pause time.Duration, isDone bool) {
	c := b.c
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock.Now()
	task, wake := b.core.Next(now)
	for ; task != nil; task, wake = b.core.Next(now) {
		if send := task.Of.(*backlogEntry).prepare(now); send != nil {
			b.core.Sent()
			c.tasks.Start(func() { b.noteEnd(send()) })
		}
	}
	if b.core.IsDone(now) {
		delete(c.backlogs, b.key)
		return 0, true
	}
	return wake.Sub(now), false
}

func (b *backlog) noteEnd(hasFailed bool) {
	c := b.c
	c.mu.Lock()
	defer c.mu.Unlock()
	b.core.Ended(c.clock.Now(), hasFailed)
	b.wake()
}
