package scan_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// A slowWatchConn needs some time to subscribe.
type slowWatchConn struct {
	spyConn
	isSubscribed atomic.Bool
}

func (c *slowWatchConn) Watch(ctx context.Context, w lockkeeper.Watch, ready func(), message func(string, string)) error {
	time.Sleep(200 * time.Millisecond)
	c.isSubscribed.Store(true)
	return c.spyConn.Watch(ctx, w, ready, message)
}

// The wait is limited, so a slow host may need several attempts.
func TestNewWorkerSubscribesBeforeItRepeatsARequestedScan(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, redisWithNotifications(t, "KA"), flushtest.FollowedPlayers(nil))
	env.Do("HSET", "player:77", "points", 1)
	first := env.StartWorker("first", env.Sink, nil)
	awaitFollowing(env, "notifications")
	env.WaitForScans()
	first.Stop()

	env.WaitFor("a worker's first scan follows its subscription", func() bool {
		var hasScanned, wasEarly atomic.Bool
		conn := &slowWatchConn{NoDeadlineConn: env.Conn, key: "player:77"}
		conn.onRequest = func() {
			wasEarly.CompareAndSwap(false, !conn.isSubscribed.Load())
			hasScanned.Store(true)
		}
		_, stop := startWorkerOn(env, conn, time.Hour)
		defer stop()

		env.WaitFor("the worker scans", hasScanned.Load)
		return !wasEarly.Load()
	})
}
