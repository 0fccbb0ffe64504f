package transport

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file batches concurrent requests, because system calls dominate the cost of an uncontended lock. Each caller queues
// its request and waits on a channel. One of them receives the whole batch, sends it, and distributes the replies.
//
// On a single server, a batch is one call of a batch script. On Redis Cluster, a script can reach only one hash slot, so
// a batch is a pipeline. Each node has its own queue there, so that a slow one doesn't delay the others.
//
// A batch that waits for replicas can take seconds, and any of its callers may be canceled in that time. It is therefore
// sent from a goroutine in the client's task group.

// Batching starts at manyCallers concurrent callers. A request is delayed only while maxBatchesInFlight batches are in
// flight.
const (
	manyCallers        = 8 // fewer gain nothing, because their threads then only wait for each other
	maxBatchesInFlight = 4
	maxBatchSize       = 64 // about 0.25 ms of server time if the locks are free

	// maxBatchWait limits how long a request waits for in-flight batches, which may be stuck on dead connections.
	maxBatchWait = 100 * time.Millisecond

	// Batching may cost a request its timeout divided by deadlineShare. See batchedRequest.slack.
	deadlineShare = 20

	// A caller yields the processor so that others can join its batch. A yield that takes longer than maxYield means that
	// the CPUs are busy with other work. Later callers then stop waiting for it, and yielding is suspended for yieldPause
	// times its duration.
	maxYield   = 5 * time.Millisecond
	yieldPause = 50
)

// A BatchRule describes how to combine several calls of a script into one call of its batch script.
type BatchRule struct {
	// Script receives the keys of all requests. It returns one reply per request, with nil for any that it skipped.
	Script *script.Script

	Accepts func(args []string) bool       // reports whether Script supports these arguments
	Fits    func(a, b []string) bool       // reports whether two requests can share a batch
	Pack    func(args [][]string) []string // combines the requests' arguments for Script

	// IsForAll reports whether Script returned one reply for all requests instead of a list. It may be nil.
	IsForAll func(reply any) bool
}

// A Batcher sends all requests of a client for one script, in batches where that is faster.
type Batcher struct {
	transport *Transport
	single    *script.Script
	rule      *BatchRule // nil if no script can run a batch

	isReplicated bool // it belongs to a ReplicatedBatcher

	byNode sync.Map         // on a cluster, maps each node's *breaker.Breaker to its *Batcher
	node   *breaker.Breaker // set in the batchers of byNode

	mu        sync.Mutex
	inFlight  int               // batches in flight
	waiting   []*batchedRequest // in arrival order
	yieldEnd  core.Instant      // when requests stop waiting for a caller that has yielded
	nextYield core.Instant      // no caller yields before then
	sendBy    core.Instant      // when the waiting requests are sent, however many batches are in flight
	timer     *time.Timer       // enforces sendBy
	firesAt   core.Instant      // 0 unless the timer runs
	idle      sync.Pool         // of *batchedRequest
}

// NewBatcher returns a batcher for a script. The rule may be nil, and applies only if the Conn has one address.
func (t *Transport) NewBatcher(single *script.Script, rule *BatchRule) *Batcher {
	if !t.layout.HasOneAddress() {
		rule = nil
	}

	return &Batcher{transport: t, single: single, rule: rule}
}

// Run is Transport.Run for the batcher's script.
func (b *Batcher) Run(ctx context.Context, deadline core.Instant, keys, args []string) (any, error) {
	return b.run(ctx, replication.Need{}, deadline, keys, args)
}

// A ReplicatedBatcher is a Batcher for writes that must reach the replicas. Each batch waits for them once, and none of
// its requests succeeds before that.
type ReplicatedBatcher struct{ batcher *Batcher }

// NewReplicatedBatcher is NewBatcher for writes that must reach the replicas.
func (t *Transport) NewReplicatedBatcher(single *script.Script, rule *BatchRule) ReplicatedBatcher {
	b := t.NewBatcher(single, rule)
	b.isReplicated = true
	return ReplicatedBatcher{b}
}

// Run is Transport.RunReplicated for the batcher's script. The request may still be sent after ctx is canceled.
func (b ReplicatedBatcher) Run(ctx context.Context, need replication.Need, deadline core.Instant, keys, args []string) (any, error) {
	deadline = min(deadline, b.batcher.transport.clock.DeadlineOf(ctx))
	return b.batcher.run(ctx, need, deadline, keys, args)
}

func (b *Batcher) run(ctx context.Context, need replication.Need, deadline core.Instant, keys, args []string) (any, error) {
	t := b.transport
	callers := t.batchCallers.Add(1)
	defer t.batchCallers.Add(-1)

	if callers < manyCallers {
		return b.runScript(ctx, need, b.single, deadline, keys, args)
	}

	queue := b.queueFor(ctx, need, keys[0], args)
	now := t.clock.NowOrEarlier()

	// The wait for a batch may use half of the time at most. Replicated requests shorten that wait instead, because alone
	// they would queue for the few connections that WAIT may use.
	isUrgent := !b.isReplicated && deadline < now.Add(2*maxBatchWait)
	if queue == nil || isUrgent {
		return b.runScript(ctx, need, b.single, deadline, keys, args)
	}

	r, _ := b.idle.Get().(*batchedRequest)
	if r == nil {
		r = &batchedRequest{reply: make(chan batchedReply, 1)}
	}

	r.keys, r.args, r.joinedAt, r.deadline, r.priority = keys, args, now, deadline, breaker.PriorityOf(ctx)
	r.ctx, r.need = ctx, need
	queue.join(r)
	reply, err := queue.await(r)
	if err != nil { // r can't be reused, because its batch still refers to it
		return nil, errorForCaller(ctx, t.clock.AsDeadline(deadline), err, t.health.isTooShortToJudge(now, t.clock.Now()))
	}

	r.ctx = nil
	b.idle.Put(r)
	if reply.sendUnbatched {
		return b.runScript(ctx, need, b.single, deadline, keys, args)
	}

	// The batch timed out at the earliest deadline of its requests. Don't report a timeout before this request's own.
	if late, isLate := reply.err.(*noReplyError); isLate && reply.hasTimedOut {
		_ = t.clock.SleepUntil(context.Background(), deadline) // the context can't be canceled
		return nil, errorForCaller(ctx, t.clock.AsDeadline(deadline), late.err, t.health.isTooShortToJudge(now, deadline))
	}

	return reply.value, reply.err
}

// queueFor returns the batcher whose queue a request can join, or nil if it has to be sent alone.
func (b *Batcher) queueFor(ctx context.Context, need replication.Need, key string, args []string) *Batcher {
	t := b.transport
	if b.rule != nil {
		if !b.rule.Accepts(args) || t.layout.NeedsOneSlot() {
			return nil
		}

		t.layout.StartSurvey(ctx)
		if !t.layout.isOneServer() {
			return nil
		}

		return b
	}

	node := t.health.ServerOf(key).breaker
	if !node.CanPipeline(t.conn, b.isReplicated) || b.isReplicated && !t.replicas.CanPipeline(need) {
		return nil
	}

	queue, ok := b.byNode.Load(node)
	if !ok {
		queue, _ = b.byNode.LoadOrStore(node, &Batcher{transport: t, single: b.single, isReplicated: b.isReplicated, node: node})
	}

	return queue.(*Batcher)
}

// runScript sends one request, for a single caller or for a whole batch.
func (b *Batcher) runScript(ctx context.Context, need replication.Need, s *script.Script, deadline core.Instant, keys, args []string) (any, error) {
	if b.isReplicated {
		return b.transport.RunReplicated(ctx, need, s, deadline, keys, args)
	}

	return b.transport.Run(ctx, s, deadline, keys, args)
}

// await returns the reply to r. It fails only if the caller is canceled while it waits for replicas.
func (b *Batcher) await(r *batchedRequest) (batchedReply, error) {
	if !b.isReplicated {
		reply := <-r.reply
		if reply.batch != nil {
			b.send(r.ctx, reply.batch)
			reply = <-r.reply
		}

		return reply, nil
	}

	select {
	case reply := <-r.reply:
		return reply, nil
	case <-r.ctx.Done():
	}

	if b.transport.clock.Until(r.deadline) < time.Millisecond { // the batch is ending too, and its error names the cause
		return <-r.reply, nil
	}

	return batchedReply{}, r.ctx.Err()
}

// A batchedRequest is one caller's part of a batch.
type batchedRequest struct {
	ctx        context.Context
	need       replication.Need
	keys, args []string
	joinedAt   core.Instant
	deadline   core.Instant
	priority   breaker.Priority
	reply      chan batchedReply

	argsOfBatch [][]string // buffer for BatchRule.Pack, reused along with the request
}

// slack returns how much of its time a request can spare for batching.
func (r *batchedRequest) slack() time.Duration {
	return min(maxBatchWait, max(0, r.deadline.Sub(r.joinedAt))/deadlineShare)
}

// A batchedReply is a caller's result, or an instruction to send a request or batch.
type batchedReply struct {
	value         any
	err           error
	sendUnbatched bool              // the caller has to send its request by itself
	hasTimedOut   bool              // the batch has reached its deadline, which may be before that of this request
	batch         []*batchedRequest // the caller has to send it first, and then gets another reply
}

// join queues a request. If it could be sent immediately, the caller first yields the processor, so that other callers
// woken by the last reply can join the batch.
func (b *Batcher) join(r *batchedRequest) {
	b.mu.Lock()
	defer b.mu.Unlock()

	b.waiting = append(b.waiting, r)
	now := r.joinedAt
	sendBy := now.Add(maxBatchWait)
	if b.isReplicated {
		sendBy = now.Add(r.slack())
	}

	if len(b.waiting) == 1 || sendBy < b.sendBy {
		b.sendBy = sendBy
	}

	if len(b.waiting) == 1 && b.inFlight < maxBatchesInFlight && now >= b.nextYield {
		b.yieldEnd, b.nextYield = now.Add(maxYield), core.Never // only one caller yields at a time
		b.mu.Unlock()
		runtime.Gosched()
		now = b.transport.clock.NowOrEarlier()
		b.mu.Lock()
		b.yieldEnd, b.nextYield = 0, 0
		if took := now.Sub(r.joinedAt); took > maxYield {
			b.nextYield = now.Add(yieldPause * took)
		}
	}

	b.dispatchLocked(now, r)
}

// update calls change under the mutex, and then dispatches the waiting requests.
func (b *Batcher) update(change func()) {
	b.mu.Lock()
	defer b.mu.Unlock()

	change()
	b.dispatchLocked(b.transport.clock.NowOrEarlier(), nil)
}

// dispatchLocked forms batches of all waiting requests, unless they have to wait longer. It chooses a caller to send each
// batch. It prefers running, the request of the current goroutine, which may be nil.
func (b *Batcher) dispatchLocked(now core.Instant, running *batchedRequest) {
	if len(b.waiting) == 0 {
		return
	}

	if now < b.sendBy && (b.inFlight >= maxBatchesInFlight || now < b.yieldEnd) {
		b.armLocked(now)
		return
	}

	for len(b.waiting) > 0 {
		b.inFlight++
		batch := b.takeBatchLocked()
		if b.isReplicated {
			b.startLocked(batch)
			continue
		}

		sender := batch[len(batch)-1] // not the first, whose goroutine may be yielding
		if slices.Contains(batch, running) {
			sender = running
		}

		sender.reply <- batchedReply{batch: batch}
	}
}

// startLocked sends a batch from a new goroutine. If the client has stopped, each caller sends its own request.
func (b *Batcher) startLocked(batch []*batchedRequest) {
	tasks := b.transport.tasks
	if tasks.Start(func() { b.send(tasks.WithValuesOf(batch[0].ctx), batch) }) {
		return
	}

	b.inFlight--
	for _, r := range batch {
		r.reply <- batchedReply{sendUnbatched: true}
	}
}

// armLocked starts the timer unless it will fire in time.
func (b *Batcher) armLocked(now core.Instant) {
	switch d := b.sendBy.Sub(now); {
	case b.firesAt != 0 && b.firesAt <= b.sendBy:
		return
	case b.timer == nil:
		b.timer = time.AfterFunc(d, func() { b.update(func() { b.firesAt = 0 }) })
	default:
		b.timer.Reset(d)
	}

	b.firesAt = b.sendBy
}

// takeBatchLocked dequeues the first waiting request and all that can share its batch. A batch ends at the earliest
// deadline of its requests, so their deadlines must be similar.
func (b *Batcher) takeBatchLocked() []*batchedRequest {
	first := b.waiting[0]
	maxGap := first.slack()
	if b.isReplicated { // these are idempotent, so send can repeat those that the batch has cut short
		maxGap = maxBatchWait
	}

	batch := make([]*batchedRequest, 0, min(len(b.waiting), maxBatchSize))
	b.waiting = slices.DeleteFunc(b.waiting, func(r *batchedRequest) bool {
		hasSameTerms := r.need == first.need && r.priority == first.priority && r.deadline.Sub(first.deadline).Abs() <= maxGap
		isTaken := len(batch) < maxBatchSize && hasSameTerms && (b.node != nil || b.rule.Fits(first.args, r.args))
		if isTaken {
			batch = append(batch, r)
		}

		return isTaken
	})

	return batch
}

// send sends one request for the whole batch, and gives each caller its reply. ctx is that of the sender.
func (b *Batcher) send(ctx context.Context, batch []*batchedRequest) {
	var values []any
	outcome := batchedReply{err: errSenderExited}
	deadline := core.Never
	for _, r := range batch {
		deadline = min(deadline, r.deadline)
	}

	// Deliver the replies in a deferred call, so that the other callers are unblocked even if this goroutine exits.
	defer func() {
		for i, r := range batch {
			one := outcome
			if outcome.err == nil && len(batch) > 1 {
				one.value, one.sendUnbatched = values[i], values[i] == nil
			}

			if outcome.err != nil && b.isReplicated && r.deadline.Sub(deadline) > 2*r.slack() {
				one.sendUnbatched = true // it may still succeed before its own deadline
			}

			r.reply <- one
		}

		b.update(func() { b.inFlight-- })
	}()

	if r := batch[0]; len(batch) == 1 {
		outcome.value, outcome.err = b.runScript(ctx, r.need, b.single, r.deadline, r.keys, r.args)
		outcome.hasTimedOut = outcome.err != nil && b.transport.clock.Until(r.deadline) < time.Millisecond
		return
	}

	values, outcome = b.sendTogether(ctx, deadline, batch)
}

var errSenderExited = errors.New("a hook or the Conn has ended the goroutine that sent the request")

// sendTogether returns each request's value and their shared outcome. It uses the values of the sender's context, which
// include the batch's priority.
func (b *Batcher) sendTogether(ctx context.Context, deadline core.Instant, batch []*batchedRequest) ([]any, batchedReply) {
	t := b.transport
	run := b.runBatchScript
	if b.node != nil {
		run = b.runPipeline
	}

	reply, err := run(t.tasks.WithValuesOf(ctx), deadline, batch)
	if err != nil {
		// If one request may have caused the error, each is sent again alone, so that only that one fails.
		mayConcernOne := errors.As(err, new(*script.PanicError)) || script.ErrorText(err) != "" && !script.RefusesAll(script.ErrorText(err))
		return nil, batchedReply{err: err, sendUnbatched: mayConcernOne, hasTimedOut: t.clock.Until(deadline) < time.Millisecond}
	}

	values, _ := reply.([]any)
	if len(values) != len(batch) {
		return nil, batchedReply{err: fmt.Errorf("unexpected reply %v (%T)", reply, reply)}
	}

	return values, batchedReply{}
}

// runBatchScript sends a batch as one call of the rule's script.
func (b *Batcher) runBatchScript(ctx context.Context, deadline core.Instant, batch []*batchedRequest) (any, error) {
	first := batch[0]
	keys, args := make([]string, 0, len(first.keys)*len(batch)), first.argsOfBatch[:0]
	for _, r := range batch {
		keys = append(keys, r.keys...)
		args = append(args, r.args)
	}

	first.argsOfBatch = args
	reply, err := b.runScript(ctx, first.need, b.rule.Script, deadline, keys, b.rule.Pack(args))
	b.transport.layout.MustSplit(keys, err) // a cross-slot error disables batching
	if err == nil && b.rule.IsForAll != nil && b.rule.IsForAll(reply) {
		return slices.Repeat([]any{reply}, len(batch)), nil
	}

	return reply, err
}

// runPipeline sends a batch as a pipeline to the batcher's node.
func (b *Batcher) runPipeline(ctx context.Context, deadline core.Instant, batch []*batchedRequest) (any, error) {
	t := b.transport
	calls := make([]script.Call, len(batch))
	for i, r := range batch {
		calls[i] = script.Call{Keys: r.keys, Args: r.args}
	}

	if b.isReplicated {
		return t.sendReplicated(ctx, deadline, func(ctx context.Context) (any, error) {
			return replication.EnsurePipeline(ctx, b.node, batch[0].need, b.single, calls)
		})
	}

	return t.send(ctx, deadline, calls[0].Keys, func(ctx *requestContext) (any, error) {
		return b.node.Pipeline(ctx, b.single.SHA(&t.shebang), calls)
	})
}
