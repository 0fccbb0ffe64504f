package packaging_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A liveApplication writes to Redis while an operator's commands run. Each write adds a point to player 9 and a view
// to article 7.
type liveApplication struct {
	t         *testing.T
	confirmed atomic.Int64
	isStopped atomic.Bool
	writer    sync.WaitGroup
}

func newLiveApplication(t *testing.T) *liveApplication {
	a := &liveApplication{t: t}
	t.Cleanup(a.stop)
	return a
}

// start lets the application write about 200 times a second, and waits for its first write.
func (a *liveApplication) start(server *redistest.Server) {
	a.t.Helper()
	a.isStopped.Store(false)
	a.writer.Go(func() {
		ctx := context.Background() // the outcome of a canceled write would be unknown
		options := &redis.Options{Addr: server.Addr(), MaxRetries: -1, DialTimeout: waitTimeout, ReadTimeout: waitTimeout}
		rdb := redis.NewClient(options)
		defer func() { _ = rdb.Close() }()

		for !a.isStopped.Load() {
			_, err := rdb.TxPipelined(ctx, func(p redis.Pipeliner) error {
				p.HIncrBy(ctx, "player:9", "points", 1)
				return p.Incr(ctx, "views:7").Err()
			})
			if err != nil {
				a.t.Errorf("the application can't write: %v", err)
				return
			}
			a.confirmed.Add(1)
			time.Sleep(5 * time.Millisecond)
		}
	})
	a.awaitWrites()
}

// stop returns after the last write.
func (a *liveApplication) stop() {
	a.isStopped.Store(true)
	a.writer.Wait()
}

// count returns how many writes Redis has confirmed.
func (a *liveApplication) count() int { return int(a.confirmed.Load()) }

// awaitWrites waits for a write that starts after this call, and returns the count.
func (a *liveApplication) awaitWrites() int {
	a.t.Helper()
	enough := a.count() + 2 // one write may already be in flight
	redistest.WaitFor(a.t, "the application writes", func() bool { return a.count() >= enough })
	return a.count()
}
