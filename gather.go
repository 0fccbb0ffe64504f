package lockkeeper

import (
	"context"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Most of the cost of a free lock is in the system calls of its requests. So requests of one kind that are made at the same
// moment travel together, and the first of their callers sends them. They wait for an answer only while maxApart
// others are on their way, so a few callers never pay a round trip for each other.
const (
	maxApart    = 4
	maxTogether = 64 // if the locks are free, they take the server a quarter of a millisecond

	// manyCallers is how many requests at a time make it worth a survey, without which they can't travel together.
	manyCallers = 4

	// maxGather is how long a request waits for the answers to others. Then it is sent all the same, because the
	// others may be on dead connections. Requests whose bounds differ by more do not travel together.
	maxGather = 100 * time.Millisecond
)

// A gatherer sends the requests of one kind, acquire or release, for all locks of a client.
type gatherer struct {
	transport *transport
	one       *script.Script // for one lock
	many      *script.Script // the same for several locks
	enabled   bool           // the Conn has one address for all locks

	isCommon func(args []string) bool            // many can do the same as one with these arguments
	fits     func(a, b []string) bool            // requests with these arguments may travel together
	pack     func(requests []*gathered) []string // the arguments of many

	mu        sync.Mutex
	sent      int         // requests on their way
	waiting   []*gathered // in the order of their calls
	hasSender bool        // the caller of the first that waits is about to send it
	timer     *time.Timer // for the first that waits
	isArmed   bool
	idle      sync.Pool // of *gathered
}

// A gathered request waits until it is sent, and then for its own reply.
type gathered struct {
	keys, args []string
	came       core.Instant
	bound      core.Instant
	priority   gate.Priority
	reply      chan gatheredReply
}

// A gatheredReply is the reply for one lock.
type gatheredReply struct {
	value    any
	err      error
	isAlone  bool // the caller has to send its request by itself
	isSender bool // the caller has to send the next batch
}

// run is transport.run for one lock.
func (g *gatherer) run(ctx context.Context, bound core.Instant, keys, args []string) (any, error) {
	t := g.transport
	callers := t.gathering.Add(1)
	defer t.gathering.Add(-1)
	if callers == 1 || !g.enabled || !g.isCommon(args) || t.layout.bySlot(false) {
		return t.run(ctx, g.one, bound, keys, args)
	}
	now, isOnOneServer := t.clock.about(), t.layout.survey.Known() == script.OnOneServer
	if !isOnOneServer && callers >= manyCallers {
		t.startSurvey()
	}
	if !isOnOneServer || bound < now.Add(2*maxGather) {
		return t.run(ctx, g.one, bound, keys, args)
	}
	r, _ := g.idle.Get().(*gathered)
	if r == nil {
		r = &gathered{reply: make(chan gatheredReply, 1)}
	}
	defer g.idle.Put(r)
	r.keys, r.args, r.came, r.bound, r.priority = keys, args, now, bound, gate.PriorityOf(ctx)
	g.update(func() { g.waiting = append(g.waiting, r) })
	reply := <-r.reply
	if reply.isSender {
		g.sendNext(ctx)
		reply = <-r.reply
	}
	if reply.isAlone {
		return t.run(ctx, g.one, bound, keys, args)
	}
	return reply.value, reply.err
}

// update calls change under the mutex, and then lets the first request that waits go if it may.
func (g *gatherer) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	if g.hasSender || len(g.waiting) == 0 {
		return
	}
	first := g.waiting[0]
	if g.sent >= maxApart {
		if left := first.came.Add(maxGather).Sub(g.transport.clock.about()); left > 0 {
			g.armLocked(left)
			return
		}
	}
	g.sent++
	g.hasSender = true
	first.reply <- gatheredReply{isSender: true}
}

// armLocked starts the timer unless it runs.
func (g *gatherer) armLocked(d time.Duration) {
	switch {
	case g.isArmed:
		return
	case g.timer == nil:
		g.timer = time.AfterFunc(d, func() { g.update(func() { g.isArmed = false }) })
	default:
		g.timer.Reset(d)
	}
	g.isArmed = true
}

// sendNext sends the first waiting request, whose context is ctx, and those that can travel with it.
func (g *gatherer) sendNext(ctx context.Context) {
	runtime.Gosched() // other callers that are ready to run can join, as those of one answer are
	var batch []*gathered
	g.update(func() { batch = g.takeBatchLocked() })
	defer g.update(func() { g.sent-- })
	if len(batch) > 1 {
		g.send(batch)
		return
	}
	r := batch[0]
	value, err := g.transport.run(ctx, g.one, r.bound, r.keys, r.args)
	r.reply <- gatheredReply{value: value, err: err}
}

// takeBatchLocked removes the first waiting request, and those that can travel with it.
func (g *gatherer) takeBatchLocked() []*gathered {
	first := g.waiting[0]
	batch := make([]*gathered, 0, min(len(g.waiting), maxTogether))
	g.waiting = slices.DeleteFunc(g.waiting, func(r *gathered) bool {
		isTaken := len(batch) < maxTogether && r.priority == first.priority && r.bound.Sub(first.bound).Abs() <= maxGather && g.fits(first.args, r.args)
		if isTaken {
			batch = append(batch, r)
		}
		return isTaken
	})
	g.hasSender = false
	return batch
}

// send sends one request for the whole batch, and gives each caller its reply. The request has no
// caller's context values.
func (g *gatherer) send(batch []*gathered) {
	t := g.transport
	keys := make([]string, 0, 4*len(batch))
	bound := batch[0].bound
	for _, r := range batch {
		keys, bound = append(keys, r.keys...), min(bound, r.bound)
	}
	reply, err := t.run(gate.WithPriority(t.tasks.ctx, batch[0].priority), g.many, bound, keys, g.pack(batch))
	t.layout.splits(keys, err)
	replies, _ := reply.([]any)
	alone := err != nil && (classifyError(err).Panicked || script.Line(err) != "" && !core.RefusesAll(script.Line(err))) // it may concern one lock only
	if err == nil && len(replies) != len(batch) {
		err = unexpected(reply)
	}
	for i, r := range batch {
		one := gatheredReply{err: err, isAlone: alone}
		if err == nil {
			one.value, one.isAlone = replies[i], replies[i] == nil
		}
		r.reply <- one
	}
}
