package adapters_test

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// If a client's timeouts are too long, the log names the setting to change. If they are right, it says nothing.
// If a client for one server has the address of a Sentinel, the error names the right client.
func TestSentinelAdvice(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	for _, test := range []struct {
		name string
		conn lockkeeper.Conn
		want string // "" if the timeouts are right
	}{
		{"go-redis, defaults", goRedis(t, redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: s.Name, SentinelAddrs: s.Addrs(),
		})), "ReadTimeout"},
		{"go-redis, without a timeout", goRedis(t, redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: s.Name, SentinelAddrs: s.Addrs(), DialTimeout: time.Second, ReadTimeout: -1,
		})), "ReadTimeout"},
		{"rueidis, defaults", newRueidis(t, rueidis.ClientOption{
			InitAddress: s.Addrs(), Sentinel: rueidis.SentinelOption{MasterSet: s.Name},
		}), "ForSentinel"},
		{"go-redis, as in the manual", adapters[0].sentinel(t, s.Name, s.Addrs()), ""},
		{"rueidis, as in the manual", adapters[1].sentinel(t, s.Name, s.Addrs()), ""},
		{"go-redis, one address", goredisconn.New(redis.NewClient(&redis.Options{Addr: s.Servers[0].Addr()})), ""},
	} {
		var log bytes.Buffer
		cfg := lockkeeper.Config{Sentinel: &lockkeeper.Sentinel{Name: s.Name, Addrs: s.Addrs()}, Logger: slog.New(slog.NewTextHandler(&log, nil))}
		_, err := lockkeeper.New(test.conn, cfg)
		require.NoError(t, err)
		if got := log.String(); test.want == "" && got != "" || !strings.Contains(got, test.want) {
			t.Errorf("%s: the log has %q, want %q", test.name, got, test.want)
		}
	}
	for _, a := range adapters {
		for conn, want := range map[lockkeeper.Conn]bool{a.sentinel(t, s.Name, s.Addrs()): true, a.single(t, s.Servers[0].Addr()): false} {
			var log bytes.Buffer
			_, err := lockkeeper.New(conn, lockkeeper.Config{Logger: slog.New(slog.NewTextHandler(&log, nil))})
			require.NoError(t, err)
			if got := strings.Contains(log.String(), "Config.Sentinel"); got != want {
				t.Errorf("%s without Config.Sentinel: the log has %q, want a warning = %t", a.name, &log, want)
			}
		}
	}
	locks, err := lockkeeper.New(goRedis(t, redis.NewClient(&redis.Options{Addr: s.Sentinels[0].Addr()})), lockkeeper.Config{})
	require.NoError(t, err)
	_, err = locks.Mutex("report").Try(t.Context())
	assert.ErrorContains(t, err, "redis.NewFailoverClient", "with the address of a Sentinel")
}

// With RouteByLatency, redis.NewUniversalClient returns a ClusterClient from redis.NewFailoverClusterClient:
// https://pkg.go.dev/github.com/redis/go-redis/v9#NewUniversalClient
func TestUsesSentinelWithAClusterClient(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	noSlots := func(context.Context) ([]redis.ClusterSlot, error) { return nil, nil }
	for name, tt := range map[string]struct {
		client redis.UniversalClient
		want   bool
	}{
		"Sentinel with replica routing": {
			client: redis.NewUniversalClient(&redis.UniversalOptions{MasterName: s.Name, Addrs: s.Addrs(), RouteByLatency: true}),
			want:   true,
		},
		"Redis Cluster":   {client: redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{s.Servers[0].Addr()}})},
		"custom slot map": {client: redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: noSlots})},
	} {
		t.Cleanup(func() { _ = tt.client.Close() })
		assert.Equal(t, goredisconn.New(tt.client).UsesSentinel(), tt.want, name)
	}
}
