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

	"github.com/lockkeeper/lockkeeper/internal/lock/clock"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// On busy cores, a caller that has yielded may not run again for a long time. Later callers do not wait for it, whether
// or not their requests can travel with its own.
func TestCallerThatHasYieldedHoldsUpNobody(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, fits := range []bool{true, false} {
			clock := clock.New(true)
			request := func(label string) *batchedRequest {
				return &batchedRequest{args: []string{label}, joinedAt: clock.NowOrEarlier(), reply: make(chan batchedReply, 1)}
			}
			b := &Batcher{transport: &Transport{clock: clock}, rule: &BatchRule{Fits: func(a, b []string) bool { return fits || a[0] == b[0] }}}
			b.waiting = []*batchedRequest{request("first")}
			b.sendBy = clock.NowOrEarlier().Add(maxBatchWait)
			b.yieldEnd, b.nextYield = clock.NowOrEarlier().Add(maxYield), core.Never
			time.Sleep(maxYield)
			later := request("later")
			b.join(later)
			if len(later.reply) == 0 || (<-later.reply).batch == nil {
				t.Errorf("fits is %t: the later caller may not send its request", fits)
			}
		}
	})
}

func TestEachCallerOfABatchGetsItsOwnReply(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &fakeServer{delay: ms}
		tr := newTransport(server)
		b := tr.NewBatcher(script.Probe, &BatchRule{
			Script:  script.Probe,
			Accepts: func([]string) bool { return true },
			Fits:    func(_, _ []string) bool { return true },
			Pack:    func(args [][]string) []string { return slices.Concat(args...) },
		})
		var callers sync.WaitGroup
		for i := range 2 * maxBatchSize {
			callers.Go(func() {
				own := []string{strconv.Itoa(i)}
				if reply, err := b.Run(t.Context(), core.Instant(time.Second), own, own); reply != own[0] {
					t.Errorf("caller %d got %v, %v", i, reply, err)
				}
			})
		}
		callers.Wait()
		got, most := server.requests.Load(), int32(manyCallers-1+maxBatchesInFlight+2)
		assert.LessOrEqual(t, got, most)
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
