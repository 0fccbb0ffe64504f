package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// After a burst, a few connections stay open, including the subscription. No later request gets a closed one.
func TestIdleConnectionsAreClosed(t *testing.T) {
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) (string, *redistest.Server){
		"one server": func(t *testing.T) (string, *redistest.Server) {
			server := redistest.Start(t)
			return server.URL() + "?pool_size=12", server
		},
		"TLS": func(t *testing.T) (string, *redistest.Server) {
			server := redistest.Start(t, redistest.TLS())
			return server.URL() + "?pool_size=12&skip_verify=true", server
		},
		"cluster": func(t *testing.T) (string, *redistest.Server) {
			server := redistest.StartCluster(t, 1, 0)[0]
			return "redis-cluster://" + server.Addr() + "?pool_size=12", server
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, server := start(t)
			s, err := (&App{redis: redisFlags{urls: redisURLs{url + "&read_timeout=1m&client_name=tested"}}}).Connect()
			require.NoError(t, err)
			defer s.Close()
			s.connections.spareTime = 300 * time.Millisecond
			count := func() int { return strings.Count(server.Do(t, "CLIENT", "LIST").(string), "name=tested") }
			sub := s.Redis.Subscribe(t.Context(), "news")
			defer sub.Close()
			messages := sub.Channel()

			const requests = 10
			for range 2 {
				var burst sync.WaitGroup
				for range requests {
					burst.Go(func() {
						assert.NoError(t, s.Redis.BLPop(context.Background(), time.Minute, "queue").Err())
					})
				}
				redistest.WaitFor(t, "all requests are blocked", func() bool {
					return strings.Contains(server.Do(t, "INFO", "clients").(string), fmt.Sprint("blocked_clients:", requests))
				})
				server.Do(t, append([]string{"RPUSH", "queue"}, slices.Repeat([]string{"x"}, requests)...)...)
				burst.Wait()
				redistest.WaitFor(t, "idle connections are closed", func() bool { return count() <= keptConnections })
			}

			redistest.WaitFor(t, "the subscription is there", func() bool {
				return server.Do(t, "PUBLISH", "news", "still here") == int64(1)
			})
			assert.Equal(t, (<-messages).Payload, "still here")
		})
	}
}

// Redis sends its error before it has read a command, and disconnects. With TLS, it only disconnects. See
// acceptCommonHandler in https://github.com/redis/redis/blob/7.0/src/networking.c.
func TestErrorNamesMaxclients(t *testing.T) {
	testcost.Long(t, "retries against a full server")
	t.Parallel()
	for name, start := range map[string]func(t *testing.T) string{
		"one server": func(t *testing.T) string {
			server := redistest.Start(t)
			return server.URL() + "?read_timeout=1m"
		},
		"TLS": func(t *testing.T) string {
			server := redistest.Start(t, redistest.TLS())
			return server.URL() + "?skip_verify=true&read_timeout=1m"
		},
		"cluster": func(t *testing.T) string {
			server := redistest.StartCluster(t, 1, 0)[0]
			return "redis-cluster://" + server.Addr() + "?read_timeout=1m"
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := start(t)
			s, err := (&App{redis: redisFlags{urls: redisURLs{url}}}).Connect()
			require.NoError(t, err)
			defer s.Close()
			other := redis.NewClient(s.Options())
			defer other.Close()
			require.NoError(t, other.ConfigSet(t.Context(), "maxclients", "1").Err())

			_, err = s.Conn.Eval(t.Context(), "return 1", []string{"key"}, nil)

			err = s.Explain(err)
			assert.ErrorContains(t, err, "maxclients")
			assert.True(t, IsTransient(err), "must count as an outage", err)
		})
	}
}
