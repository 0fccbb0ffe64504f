package lockkeeper

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Most of the cost of a free lock is in the system calls of its requests. So while a client has manyCallers, requests
// of one kind that are made at the same moment travel together, and one of their callers sends them. They wait for an
// answer only while maxApart other batches are on their way.
const (
	manyCallers = 8 // fewer gain nothing, because their threads then only wait for each other
	maxApart    = 4
	maxTogether = 64 // if the locks are free, they take the server a quarter of a millisecond

	// maxGather is how long a request waits for the answers to others. Then it is sent all the same, because the
	// others may be on dead connections.
	maxGather = 100 * time.Millisecond

	// A batch ends at the earliest of its bounds. They may differ by one part in boundShare of a request's time.
	boundShare = 20

	// A caller yields its core so that others can join. If that takes longer than maxYield, the cores are busy with
	// other work. Then later callers do not wait for it, and nobody yields for yieldPause times as long.
	maxYield   = 5 * time.Millisecond
	yieldPause = 50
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
	sent      int          // requests on their way
	waiting   []*gathered  // in the order of their calls
	yieldsTo  core.Instant // until when the requests wait for a caller that has yielded
	nextYield core.Instant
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
	value     any
	err       error
	isAlone   bool        // the caller has to send its request by itself
	hasRunOut bool        // its batch has reached the earliest of their bounds
	batch     []*gathered // the caller has to send it first, and then gets another reply
}

// run is transport.run for one lock.
func (g *gatherer) run(ctx context.Context, bound core.Instant, keys, args []string) (any, error) {
	t := g.transport
	callers := t.gathering.Add(1)
	defer t.gathering.Add(-1)
	if callers < manyCallers || !g.enabled || !g.isCommon(args) || t.layout.bySlot(false) {
		return t.run(ctx, g.one, bound, keys, args)
	}
	t.startSurvey(ctx)
	now := t.clock.about()
	if t.layout.survey.Known() != script.OnOneServer || bound < now.Add(2*maxGather) {
		return t.run(ctx, g.one, bound, keys, args)
	}
	r, _ := g.idle.Get().(*gathered)
	if r == nil {
		r = &gathered{reply: make(chan gatheredReply, 1)}
	}
	r.keys, r.args, r.came, r.bound, r.priority = keys, args, now, bound, gate.PriorityOf(ctx)
	g.join(r)
	reply := <-r.reply
	if reply.batch != nil {
		g.send(ctx, reply.batch)
		reply = <-r.reply
	}
	g.idle.Put(r)
	if reply.isAlone {
		return t.run(ctx, g.one, bound, keys, args)
	}
	if late, isLate := reply.err.(*lateError); isLate && reply.hasRunOut { // it ends as a request of its own would
		_ = t.clock.sleep(context.Background(), bound)
		own := requestContext{Context: ctx, deadline: t.clock.deadline(bound)}
		return nil, own.explainEnd(late.err, bound.Sub(now) < t.link.patience())
	}
	return reply.value, reply.err
}

// join adds a request to those that wait. If it could go at once, its caller first lets the other callers run that are
// ready, as those of one answer are.
func (g *gatherer) join(r *gathered) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waiting = append(g.waiting, r)
	now := r.came
	if len(g.waiting) == 1 && g.sent < maxApart && now >= g.nextYield {
		g.yieldsTo, g.nextYield = now.Add(maxYield), core.Never
		g.mu.Unlock()
		runtime.Gosched()
		now = g.transport.clock.about()
		g.mu.Lock()
		g.yieldsTo, g.nextYield = 0, 0
		if took := now.Sub(r.came); took > maxYield {
			g.nextYield = now.Add(yieldPause * took)
		}
	}
	g.dispatchLocked(now, r)
}

// update calls change under the mutex, and then lets requests go.
func (g *gatherer) update(change func()) {
	g.mu.Lock()
	defer g.mu.Unlock()
	change()
	g.dispatchLocked(g.transport.clock.about(), nil)
}

// dispatchLocked lets all waiting requests go if the first may. It gives each batch to one of its callers, if possible to
// the one that is running.
func (g *gatherer) dispatchLocked(now core.Instant, running *gathered) {
	if len(g.waiting) == 0 {
		return
	}
	if left := g.waiting[0].came.Add(maxGather).Sub(now); left > 0 && (g.sent >= maxApart || now < g.yieldsTo) {
		g.armLocked(left)
		return
	}
	for len(g.waiting) > 0 {
		g.sent++
		batch := g.takeBatchLocked()
		sender := batch[len(batch)-1] // the first may have yielded
		if slices.Contains(batch, running) {
			sender = running
		}
		sender.reply <- gatheredReply{batch: batch}
	}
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

// takeBatchLocked removes the first waiting request, and those that can travel with it.
func (g *gatherer) takeBatchLocked() []*gathered {
	first := g.waiting[0]
	maxGap := min(maxGather, max(0, first.bound.Sub(first.came))/boundShare)
	batch := make([]*gathered, 0, min(len(g.waiting), maxTogether))
	g.waiting = slices.DeleteFunc(g.waiting, func(r *gathered) bool {
		isTaken := len(batch) < maxTogether && r.priority == first.priority && r.bound.Sub(first.bound).Abs() <= maxGap && g.fits(first.args, r.args)
		if isTaken {
			batch = append(batch, r)
		}
		return isTaken
	})
	return batch
}

// send sends one request for the whole batch, and gives each caller its reply. ctx is that of the sender.
func (g *gatherer) send(ctx context.Context, batch []*gathered) {
	var values []any
	outcome := gatheredReply{err: errSenderExited}
	defer func() {
		for i, r := range batch {
			one := outcome
			if outcome.err == nil && len(batch) > 1 {
				one.value, one.isAlone = values[i], values[i] == nil
			}
			r.reply <- one
		}
		g.update(func() { g.sent-- })
	}()
	if r := batch[0]; len(batch) == 1 {
		outcome.value, outcome.err = g.transport.run(ctx, g.one, r.bound, r.keys, r.args)
		return
	}
	values, outcome = g.sendTogether(ctx, batch)
}

var errSenderExited = errors.New("a hook or the Conn has ended the goroutine that sent the request")

// sendTogether returns a value for each request, and what they all have in common. The request has the context
// values of its sender, and with them the priority of the batch.
func (g *gatherer) sendTogether(ctx context.Context, batch []*gathered) ([]any, gatheredReply) {
	t := g.transport
	keys := make([]string, 0, 4*len(batch))
	bound := batch[0].bound
	for _, r := range batch {
		keys, bound = append(keys, r.keys...), min(bound, r.bound)
	}
	reply, err := t.run(t.tasks.withValuesOf(ctx), g.many, bound, keys, g.pack(batch))
	t.layout.splits(keys, err)
	if err != nil {
		mayConcernOne := classifyError(err).Panicked || script.Line(err) != "" && !script.RefusesAll(script.Line(err))
		return nil, gatheredReply{err: err, isAlone: mayConcernOne, hasRunOut: t.clock.until(bound) < time.Millisecond}
	}
	values, _ := reply.([]any)
	if len(values) != len(batch) {
		return nil, gatheredReply{err: unexpected(reply)}
	}
	return values, gatheredReply{}
}
