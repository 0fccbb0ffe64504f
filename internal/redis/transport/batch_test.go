package transport

import (
	"context"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// On busy cores, a caller that has yielded may not run again for a long time. Later callers don't wait for it, whether
// or not their requests fit into its batch.
func TestYieldedCallerDoesNotDelayLaterCallers(t *testing.T) {
	for name, fits := range map[string]func(a, b []string) bool{
		"same batch":       func(_, _ []string) bool { return true },
		"separate batches": slices.Equal[[]string],
	} {
		runWithFakeClock(t, name, func(t *testing.T) {
			clock := newClock()
			newRequest := func(arg string) *batchedRequest {
				reply := make(chan batchedReply, 1)
				return &batchedRequest{args: []string{arg}, joinedAt: clock.NowOrEarlier(), reply: reply}
			}
			batcher := &Batcher{transport: &Transport{clock: clock}, rule: &BatchRule{Fits: fits}}
			batcher.waiting = []*batchedRequest{newRequest("yielded")}
			batcher.sendBy = clock.NowOrEarlier().Add(maxBatchWait)
			batcher.yieldEnd = clock.NowOrEarlier().Add(maxYield)
			batcher.nextYield = core.Never
			time.Sleep(maxYield)

			later := newRequest("later")
			batcher.join(later)

			require.Equal(t, len(later.reply), 1, "the later caller must not wait")
			assert.True(t, (<-later.reply).batch != nil, "the later caller must get a batch to send")
		})
	}
}

func TestEachCallerOfABatchGetsItsOwnReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const fullBatches = 2
		redis := &fakeRedis{delay: ms}
		batcher := newTransport(redis).NewBatcher(script.Probe, &BatchRule{
			Script:  script.Probe,
			Accepts: func([]string) bool { return true },
			Fits:    func(_, _ []string) bool { return true },
			Pack:    func(args [][]string) []string { return slices.Concat(args...) },
		})

		var callers sync.WaitGroup
		for i := range fullBatches * maxBatchSize {
			callers.Go(func() {
				id := strconv.Itoa(i)
				reply, err := batcher.Run(t.Context(), core.Instant(time.Second), []string{id}, []string{id})
				assert.NoError(t, err)
				assert.Equal(t, reply, any(id))
			})
		}
		callers.Wait()

		const unbatched = manyCallers - 1
		assert.LessOrEqual(t, redis.requests.Load(), unbatched+maxBatchesInFlight+fullBatches)
	})
}

// A fakeCluster has a node for each key.
type fakeCluster struct {
	script.Runner
	delays    map[string]time.Duration
	breakers  breaker.Set
	pipelines atomic.Int32
}

func (c *fakeCluster) Gate(key string) *breaker.Breaker {
	return c.breakers.Get(key, func() breaker.Client { return breaker.Client{Conn: c, Pipeline: c.pipeline} })
}

func (c *fakeCluster) EvalSha(_ context.Context, _ string, keys, args []string) (any, error) {
	time.Sleep(c.delays[keys[0]])
	return args[0], nil
}

func (c *fakeCluster) pipeline(_ context.Context, _ string, calls []script.Call) (replies []any, _ error) {
	c.pipelines.Add(1)
	var delay time.Duration
	for _, call := range calls {
		delay = max(delay, c.delays[call.Keys[0]])
		replies = append(replies, call.Args[0])
	}
	time.Sleep(delay)
	return replies, nil
}

func TestSlowNodeDoesNotDelayOtherNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := &fakeCluster{delays: map[string]time.Duration{"slow": time.Second, "fast": ms}}
		batcher := newTransport(cluster).NewBatcher(script.Probe, nil)
		start := time.Now()

		var callers sync.WaitGroup
		for i := range maxBatchSize * maxBatchesInFlight {
			for node, delay := range cluster.delays {
				callers.Go(func() {
					id := strconv.Itoa(i)
					reply, err := batcher.Run(t.Context(), core.Instant(time.Minute), []string{node}, []string{id})
					assert.NoError(t, err)
					assert.Equal(t, reply, any(id))
					assert.LessOrEqual(t, time.Since(start), 2*delay, node)
				})
			}
		}
		callers.Wait()

		assert.Greater(t, cluster.pipelines.Load(), 0)
	})
}
