package lockkeeper

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// While maxApart requests of one kind are on their way, new ones wait for an answer and then travel
// together. So a few callers never wait for each other, and many share the cost of a request.
const (
	maxApart    = 4
	maxTogether = 64 // if the locks are free, they take the server a quarter of a millisecond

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

	mu      sync.Mutex
	sent    int         // requests on their way
	waiting []*gathered // in the order of their calls
	timer   *time.Timer // for the first that waits
	armed   bool
	idle    sync.Pool // of *gathered
}

// A gathered request waits for others to be answered, and then for its own reply.
type gathered struct {
	keys, args []string
	came       core.Instant
	bound      core.Instant
	priority   gate.Priority
	reply      chan gatheredReply // gets one
}

// A gatheredReply is the reply for one lock.
type gatheredReply struct {
	value any
	err   error
	alone bool // the caller has to send its request by itself
	next  bool // and takes the place of one that has been answered
}

// run is transport.run for one lock.
func (g *gatherer) run(ctx context.Context, bound core.Instant, keys, args []string) (any, error) {
	t := g.transport
	if !g.enabled || !g.isCommon(args) || t.layout.bySlot(false) || bound < t.clock.about().Add(2*maxGather) {
		return t.run(ctx, g.one, bound, keys, args)
	}
	g.mu.Lock()
	if g.sent < maxApart {
		g.sent++
		g.mu.Unlock()
		defer g.answered()
		return t.run(ctx, g.one, bound, keys, args)
	}
	if t.layout.survey.Known() != script.OnOneServer {
		g.mu.Unlock()
		t.startSurvey()
		return t.run(ctx, g.one, bound, keys, args)
	}
	r, _ := g.idle.Get().(*gathered)
	if r == nil {
		r = &gathered{reply: make(chan gatheredReply, 1)}
	}
	r.keys, r.args, r.came, r.bound, r.priority = keys, args, t.clock.about(), bound, gate.PriorityOf(ctx)
	g.waiting = append(g.waiting, r)
	g.armLocked(maxGather)
	g.mu.Unlock()

	reply := <-r.reply
	g.idle.Put(r)
	if reply.next {
		defer g.answered()
	}
	if reply.alone {
		return t.run(ctx, g.one, bound, keys, args)
	}
	return reply.value, reply.err
}

// armLocked starts the timer unless it runs.
func (g *gatherer) armLocked(d time.Duration) {
	switch {
	case g.armed:
		return
	case g.timer == nil:
		g.timer = time.AfterFunc(d, g.sendOverdue)
	default:
		g.timer.Reset(d)
	}
	g.armed = true
}

// sendOverdue sends the requests that have waited long enough, beside those on their way.
func (g *gatherer) sendOverdue() {
	now := g.transport.clock.about()
	var batches [][]*gathered
	g.mu.Lock()
	g.armed = false
	for len(g.waiting) > 0 && now.Sub(g.waiting[0].came) >= maxGather {
		g.sent++
		batches = append(batches, g.takeBatchLocked())
	}
	if len(g.waiting) > 0 {
		g.armLocked(maxGather - now.Sub(g.waiting[0].came))
	}
	g.mu.Unlock()
	for _, batch := range batches {
		g.sendBeside(batch)
	}
}

// answered lets the next requests go when one has been answered.
func (g *gatherer) answered() { g.sendBeside(g.next()) }

// sendBeside sends a batch, and those that come after it, in a goroutine of the client. batch may be nil.
func (g *gatherer) sendBeside(batch []*gathered) {
	if batch == nil {
		return
	}
	started := g.transport.tasks.start(func() {
		for next := batch; next != nil; next = g.next() {
			g.send(next)
		}
	})
	for next := batch; !started && next != nil; next = g.next() { // the client has been closed
		for _, r := range next {
			r.reply <- gatheredReply{err: ErrClosed}
		}
	}
}

// next returns the batch that takes the place of an answered request. If no request waits, or too many are on their way,
// it returns nil and one less is on its way.
func (g *gatherer) next() []*gathered {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.waiting) == 0 || g.sent > maxApart {
		g.sent--
		return nil
	}
	return g.takeBatchLocked()
}

// takeBatchLocked removes the first waiting request, and those that can travel with it. A single request is sent by its
// caller, and the result is nil.
func (g *gatherer) takeBatchLocked() (batch []*gathered) {
	first := g.waiting[0]
	g.waiting = slices.DeleteFunc(g.waiting, func(r *gathered) bool {
		isTaken := len(batch) < maxTogether && r.priority == first.priority && r.bound.Sub(first.bound).Abs() <= maxGather && g.fits(first.args, r.args)
		if isTaken {
			batch = append(batch, r)
		}
		return isTaken
	})
	if len(batch) == 1 {
		first.reply <- gatheredReply{alone: true, next: true}
		return nil
	}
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
		one := gatheredReply{err: err, alone: alone}
		if err == nil {
			one.value, one.alone = replies[i], replies[i] == nil
		}
		r.reply <- one
	}
}
