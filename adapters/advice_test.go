package adapters_test

import (
	"bytes"
	"context"
	"log/slog"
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

// logOfNew returns what lockkeeper.New logs.
func logOfNew(t *testing.T, conn lockkeeper.Conn, cfg lockkeeper.Config) string {
	t.Helper()
	var log bytes.Buffer
	cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
	_, err := lockkeeper.New(conn, cfg)
	require.NoError(t, err)
	return log.String()
}

func TestSentinelAdviceNamesTheSettingToChange(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	serverAddr := s.Servers[0].Addr()

	for name, tt := range map[string]struct {
		conn       lockkeeper.Conn
		wantAdvice string // "" if the timeouts are short enough
	}{
		"go-redis, defaults": {
			conn: newGoRedis(t, redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: s.Name, SentinelAddrs: s.Addrs(),
			})),
			wantAdvice: "ReadTimeout",
		},
		"go-redis, without a timeout": {
			conn: newGoRedis(t, redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: s.Name, SentinelAddrs: s.Addrs(), DialTimeout: time.Second, ReadTimeout: -1,
			})),
			wantAdvice: "ReadTimeout",
		},
		"rueidis, defaults": {
			conn: newRueidis(t, rueidis.ClientOption{
				InitAddress: s.Addrs(), Sentinel: rueidis.SentinelOption{MasterSet: s.Name},
			}),
			wantAdvice: "ForSentinel",
		},
		"go-redis, as in the manual": {conn: adapters[0].sentinel(t, s.Name, s.Addrs())},
		"rueidis, as in the manual":  {conn: adapters[1].sentinel(t, s.Name, s.Addrs())},
		"go-redis, one address":      {conn: adapters[0].single(t, serverAddr)},
	} {
		t.Run(name, func(t *testing.T) {
			sentinel := &lockkeeper.Sentinel{Name: s.Name, Addrs: s.Addrs()}

			log := logOfNew(t, tt.conn, lockkeeper.Config{Sentinel: sentinel})

			if tt.wantAdvice == "" {
				assert.Equal(t, log, "")
			} else {
				assert.Contains(t, log, tt.wantAdvice)
			}
		})
	}

	for _, a := range adapters {
		t.Run(a.name+", without Config.Sentinel", func(t *testing.T) {
			var cfg lockkeeper.Config

			_, err := lockkeeper.New(a.sentinel(t, s.Name, s.Addrs()), cfg)

			assert.ErrorContains(t, err, "Config.Sentinel is missing")
			assert.NotContains(t, logOfNew(t, a.single(t, serverAddr), cfg), "Config.Sentinel")
		})
	}

	t.Run("standalone client with the address of a Sentinel", func(t *testing.T) {
		locks, err := lockkeeper.New(adapters[0].single(t, s.Sentinels[0].Addr()), lockkeeper.Config{})
		require.NoError(t, err)

		_, err = locks.Mutex("report").Try(t.Context())

		assert.ErrorContains(t, err, "redis.NewFailoverClient")
	})
}

// With RouteByLatency, redis.NewUniversalClient returns a ClusterClient from redis.NewFailoverClusterClient:
// https://pkg.go.dev/github.com/redis/go-redis/v9#NewUniversalClient
func TestUsesSentinelWithAClusterClient(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	routed := &redis.UniversalOptions{MasterName: s.Name, Addrs: s.Addrs(), RouteByLatency: true}
	nodes := []string{s.Servers[0].Addr()}
	noSlots := func(context.Context) ([]redis.ClusterSlot, error) { return nil, nil }

	for name, tt := range map[string]struct {
		client redis.UniversalClient
		want   bool
	}{
		"replica routing": {client: redis.NewUniversalClient(routed), want: true},
		"Redis Cluster":   {client: redis.NewClusterClient(&redis.ClusterOptions{Addrs: nodes})},
		"custom slot map": {client: redis.NewClusterClient(&redis.ClusterOptions{ClusterSlots: noSlots})},
	} {
		t.Run(name, func(t *testing.T) {
			defer tt.client.Close()
			assert.Equal(t, goredisconn.New(tt.client).UsesSentinel(), tt.want)
		})
	}
}
