package goredisconn

import (
	"testing"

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
