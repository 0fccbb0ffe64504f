package goredisconn

import (
	"slices"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
)

func TestLocksOnACluster(t *testing.T) {
	t.Parallel()
	redistest.ClusterSuite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
		// A wait for the pool would take a timer that go-redis shares with tests outside the bubble.
		rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{to.Addr}, Dialer: redistest.GoRedisDialer(t, redis.Version(), to.Bridge.Dial), PoolSize: 100})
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
	for i, key := range []string{"a", "b", "c", "d"} {
		home := slices.Index(cluster.Servers, cluster.Primary(key))
		cluster.MoveSlot(key, cluster.Servers[(home+1)%len(cluster.Servers)])
		got, _, err := conn.EvalWait(t.Context(), "return redis.call('INCR', KEYS[1])", []string{key}, nil, 0, time.Second)
		if got != int64(1) {
			t.Errorf("after move %d: got %v, %v, want 1", i+1, got, err)
		}
	}
}
