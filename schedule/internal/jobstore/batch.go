package jobstore

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

const (
	// While maxApart requests of one kind are in flight, further ones wait and then travel together. One
	// request has at most MaxTogether jobs: Redis answers no other client meanwhile.
	maxApart    = 4
	MaxTogether = 100

	// maxAside is how many jobs ForEach handles at a time on a server that takes several jobs in one
	// request: enough to fill the next requests. maxAsideAlone is the same for other servers.
	maxAside      = 2 * (maxApart + 1) * MaxTogether
	maxAsideAlone = 100
)

// A gatherer sends the requests of one kind for all jobs. It has no goroutine: after a reply, the caller
// that has waited longest sends the next request, for all waiting callers.
type gatherer struct {
	s         *Store
	eval      script.Eval
	one, many *script.Script // for one job, and for several

	mu      sync.Mutex
	sent    int // requests in flight
	waiting []*gathered
}

// A gathered request waits until a request in flight is answered.
type gathered struct {
	keys, args []string
	reply      chan gatheredReply // gets one value
}

// A gatheredReply is the reply for one job, or the order to send a batch.
type gatheredReply struct {
	value any
	err   error
	batch []*gathered // the first one is the caller's own
}

// errAlone is the error of a job that needs a request of its own.
var errAlone = errors.New("schedule: this job needs a request of its own")

// run is Store.eval for one job.
func (g *gatherer) run(ctx context.Context, keys []string, args ...string) (any, error) {
	if g.s.asksAlone.Load() {
		return g.runAlone(ctx, keys, args...)
	}
	g.mu.Lock()
	if g.sent < maxApart {
		g.sent++
		g.mu.Unlock()
		defer g.answered()
		return g.runAlone(ctx, keys, args...)
	}
	r := &gathered{keys, args, make(chan gatheredReply, 1)}
	g.waiting = append(g.waiting, r)
	g.mu.Unlock()

	reply := g.await(ctx, r)
	if reply.batch != nil {
		defer g.answered()
		reply = g.send(reply.batch)
	}
	if errors.Is(reply.err, errAlone) {
		return g.runAlone(ctx, keys, args...)
	}
	return reply.value, reply.err
}

// runAlone is run with a request for this job alone.
func (g *gatherer) runAlone(ctx context.Context, keys []string, args ...string) (any, error) {
	return g.eval(ctx, g.one, keys, args...)
}

// await returns the reply of a request, or an error if ctx ends before it is sent.
func (g *gatherer) await(ctx context.Context, r *gathered) gatheredReply {
	select {
	case reply := <-r.reply:
		return reply
	case <-ctx.Done():
	}
	g.mu.Lock()
	i := slices.Index(g.waiting, r)
	if i >= 0 {
		g.waiting = slices.Delete(g.waiting, i, i+1)
	}
	g.mu.Unlock()
	if i < 0 {
		return <-r.reply
	}
	return gatheredReply{err: g.s.unavailable(ctx.Err())}
}

// answered sends the next waiting requests after a reply.
func (g *gatherer) answered() {
	g.mu.Lock()
	defer g.mu.Unlock()
	n := min(len(g.waiting), MaxTogether)
	if n == 0 {
		g.sent--
		return
	}
	batch := slices.Clone(g.waiting[:n])
	g.waiting = slices.Delete(g.waiting, 0, n)
	batch[0].reply <- gatheredReply{batch: batch}
}

// send sends one request for a whole batch, passes the replies on to the other callers, and returns the
// first one. No caller's context can end the request.
func (g *gatherer) send(batch []*gathered) gatheredReply {
	if len(batch) == 1 || !g.s.mayCombine(len(batch)) {
		for _, r := range batch[1:] {
			r.reply <- gatheredReply{err: errAlone}
		}
		return gatheredReply{err: errAlone}
	}
	first := batch[0]
	var keys []string
	args := []string{strconv.Itoa(len(first.keys)), strconv.Itoa(len(first.args))}
	for _, r := range batch {
		keys = append(keys, r.keys...)
		args = append(args, r.args...)
	}
	replies, err := g.evalBatch(keys, args, len(batch))
	for i := len(batch) - 1; i > 0; i-- {
		batch[i].reply <- replyAt(i, replies, err)
	}
	return replyAt(0, replies, err)
}

// evalBatch runs the combined script, and returns one reply for each of its count requests.
func (g *gatherer) evalBatch(keys, args []string, count int) ([]any, error) {
	reply, err := g.eval(context.Background(), g.many, keys, args...)
	if script.IsCrossSlot(script.Line(err)) {
		g.s.asksAlone.Store(true)
	}
	if IsRefusal(err) { // the refusal may concern only one job
		return nil, errAlone
	}
	if err != nil {
		return nil, err
	}
	replies, _ := reply.([]any)
	if len(replies) != count {
		return nil, unexpected(reply)
	}
	return replies, nil
}

// replyAt returns request i's part of the result of evalBatch.
func replyAt(i int, replies []any, err error) gatheredReply {
	if err != nil {
		return gatheredReply{err: err}
	}
	if replies[i] == nil {
		return gatheredReply{err: errAlone}
	}
	return gatheredReply{value: replies[i]}
}

// ForEach calls f for several jobs at a time, so that their requests travel together. It stops at the
// first error.
func (s *Store) ForEach(jobs int, f func(i int) error) error {
	aside := maxAside
	if s.asksAlone.Load() {
		aside = maxAsideAlone
	}
	var next atomic.Int64
	var failure atomic.Pointer[error]
	var wg sync.WaitGroup
	for range min(aside, jobs) {
		wg.Go(func() {
			for i := int(next.Add(1)) - 1; i < jobs && failure.Load() == nil; i = int(next.Add(1)) - 1 {
				if err := f(i); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	wg.Wait()
	if err := failure.Load(); err != nil {
		return *err
	}
	return nil
}
