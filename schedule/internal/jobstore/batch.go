package jobstore

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

const (
	// Once maxInFlight requests for a script are in flight, further ones are queued and sent as a batch. MaxBatchSize
	// limits the jobs per batch, because a script blocks all other Redis clients.
	maxInFlight  = 4
	MaxBatchSize = 100

	// These limit how many jobs ForEach handles concurrently. With batching, that is enough to fill the next batches.
	batchedConcurrency   = 2 * (maxInFlight + 1) * MaxBatchSize
	unbatchedConcurrency = 100
)

// A batcher combines concurrent calls of one script. It has no goroutine: when a reply arrives, the caller at the head
// of the queue sends the next batch.
type batcher struct {
	store     *Store
	eval      script.Eval
	one, many *script.Script // for one job, and for several

	mu       sync.Mutex
	inFlight int // requests or batches awaiting a reply
	waiting  []*batchedRequest
}

// A batchedRequest is one job's queued request.
type batchedRequest struct {
	keys, args []string
	reply      chan batchedReply // receives exactly one value
}

// A batchedReply holds either a job's result, or a batch that the receiver must send.
type batchedReply struct {
	value any
	err   error
	batch []*batchedRequest // the first one is the caller's own
}

// errUnbatched tells a caller to send its request separately.
var errUnbatched = errors.New("schedule: this job needs a request of its own")

// run runs the script for one job, as part of a batch if too many requests are in flight.
func (b *batcher) run(ctx context.Context, keys []string, args ...string) (any, error) {
	if b.store.batchingDisabled.Load() {
		return b.runUnbatched(ctx, keys, args...)
	}

	b.mu.Lock()
	if b.inFlight < maxInFlight {
		b.inFlight++
		b.mu.Unlock()
		defer b.releaseSlot()

		return b.runUnbatched(ctx, keys, args...)
	}

	r := &batchedRequest{keys, args, make(chan batchedReply, 1)}
	b.waiting = append(b.waiting, r)
	b.mu.Unlock()

	reply := b.await(ctx, r)
	if reply.batch != nil {
		defer b.releaseSlot()

		reply = b.send(reply.batch)
	}

	if errors.Is(reply.err, errUnbatched) {
		return b.runUnbatched(ctx, keys, args...)
	}

	return reply.value, reply.err
}

// runUnbatched runs the script for one job, bypassing the queue.
func (b *batcher) runUnbatched(ctx context.Context, keys []string, args ...string) (any, error) {
	return b.eval(ctx, b.one, keys, args...)
}

// await waits for a request's reply. Canceling ctx has an effect only while the request is still queued.
func (b *batcher) await(ctx context.Context, r *batchedRequest) batchedReply {
	select {
	case reply := <-r.reply:
		return reply
	case <-ctx.Done():
	}

	b.mu.Lock()
	i := slices.Index(b.waiting, r)
	if i >= 0 {
		b.waiting = slices.Delete(b.waiting, i, i+1)
	}
	b.mu.Unlock()
	if i < 0 {
		return <-r.reply
	}

	return batchedReply{err: b.store.unavailable(ctx.Err())}
}

// releaseSlot passes the caller's in-flight slot to the next batch, or frees it if the queue is empty.
func (b *batcher) releaseSlot() {
	b.mu.Lock()
	defer b.mu.Unlock()

	n := min(len(b.waiting), MaxBatchSize)
	if n == 0 {
		b.inFlight--
		return
	}

	batch := slices.Clone(b.waiting[:n])
	b.waiting = slices.Delete(b.waiting, 0, n)
	batch[0].reply <- batchedReply{batch: batch}
}

// send sends a batch, delivers the other callers' replies, and returns the first one. No caller can cancel it.
func (b *batcher) send(batch []*batchedRequest) batchedReply {
	replies, err := b.evalBatch(batch)
	for i := len(batch) - 1; i > 0; i-- {
		batch[i].reply <- replyAt(i, replies, err)
	}

	return replyAt(0, replies, err)
}

// evalBatch runs the combined script, and returns one reply for each request.
func (b *batcher) evalBatch(batch []*batchedRequest) ([]any, error) {
	if len(batch) == 1 || !b.store.canBatch(len(batch)) {
		return nil, errUnbatched
	}

	first := batch[0]
	var keys []string
	args := []string{strconv.Itoa(len(first.keys)), strconv.Itoa(len(first.args))}
	for _, r := range batch {
		keys = append(keys, r.keys...)
		args = append(args, r.args...)
	}

	reply, err := b.eval(context.Background(), b.many, keys, args...)
	if script.IsCrossSlot(script.ErrorText(err)) {
		b.store.batchingDisabled.Store(true)
	}

	if IsPermanent(err) { // the error may affect only one job
		return nil, errUnbatched
	}

	if err != nil {
		return nil, err
	}

	replies, _ := reply.([]any)
	if len(replies) != len(batch) {
		return nil, unexpected(reply)
	}

	return replies, nil
}

// replyAt returns request i's part of the result of evalBatch.
func replyAt(i int, replies []any, err error) batchedReply {
	if err != nil {
		return batchedReply{err: err}
	}

	if replies[i] == nil {
		return batchedReply{err: errUnbatched}
	}

	return batchedReply{value: replies[i]}
}

// ForEach calls f concurrently for each job index, so that the requests can be batched. It stops at the first error.
func (s *Store) ForEach(jobs int, f func(i int) error) error {
	concurrency := batchedConcurrency
	if s.batchingDisabled.Load() {
		concurrency = unbatchedConcurrency
	}

	var next atomic.Int64
	var failure atomic.Pointer[error]
	var wg sync.WaitGroup
	for range min(concurrency, jobs) {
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
