package goredisconn

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestLocksOnACluster(t *testing.T) {
	t.Parallel()
	redistest.ClusterSuite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
		// A wait for the pool would take a timer that go-redis shares with tests outside the bubble.
		const poolSize = 100
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{to.Addr}, Dialer: to.Bridge.Dial, PoolSize: poolSize})
		t.Cleanup(func() { _ = rdb.Close() })
		return New(rdb)
	})
}

// A reshard moves slots faster than the Conn reloads the slot map.
func TestEvalWaitDuringAReshard(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	cluster := redistest.ClusterOf(t, redistest.StartCluster(t, 3, 0))
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs()})
	t.Cleanup(func() { _ = rdb.Close() })
	conn := New(rdb)
	const increment = "return redis.call('INCR', KEYS[1])"

	for _, key := range []string{"a", "b", "c", "d"} {
		home := slices.Index(cluster.Servers, cluster.Primary(key))
		cluster.MoveSlot(key, cluster.Servers[(home+1)%len(cluster.Servers)])

		got, _, err := conn.EvalWait(t.Context(), increment, []string{key}, nil, 0, time.Second)

		assert.Equal[any](t, got, int64(1), key, err)
	}
}

func TestReloadSkipsUnresponsiveNode(t *testing.T) {
	const reloads = 40 // each begins with a random node
	cluster := redistest.ClusterOf(t, redistest.StartCluster(t, 2, 0))
	frozen := cluster.Primary("key").Addr()
	synctest.Test(t, func(t *testing.T) {
		defer time.Sleep(time.Minute) // goroutines of go-redis may outlive its Close
		var bridge redistest.Bridge
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: cluster.Addrs(), Dialer: bridge.Dial})
		defer rdb.Close()
		conn := New(rdb)
		for range 2 { // the first request loads the slot map
			_, err := conn.Eval(t.Context(), "return 1", []string{"key"}, nil)
			require.NoError(t, err)
		}

		bridge.DropTraffic(frozen)
		var slowest time.Duration
		for range reloads {
			start := time.Now()
			conn.finder.Lookup()
			slowest = max(slowest, time.Since(start))
		}

		assert.LessOrEqual(t, slowest, time.Second)
	})
}
