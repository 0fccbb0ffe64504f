package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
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
