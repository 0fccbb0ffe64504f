package cli

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestIdleConnectionsAreClosed: after a burst, four connections stay. The subscription is among them, and no later request
// meets a closed one.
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
			for range 2 {
				var burst sync.WaitGroup
				for range 10 {
					burst.Go(func() {
						assert.NoError(t, s.Redis.BLPop(context.Background(), time.Minute, "queue").Err())
					})
				}
				redistest.WaitFor(t, "all requests wait", func() bool { return strings.Contains(server.Do(t, "INFO", "clients").(string), "blocked_clients:10") })
				server.Do(t, append([]string{"RPUSH", "queue"}, strings.Split("0123456789", "")...)...)
				burst.Wait()
				redistest.WaitFor(t, "four connections are left", func() bool { return count() <= keptConnections })
			}
			redistest.WaitFor(t, "the subscription is there", func() bool { return server.Do(t, "PUBLISH", "news", "still here") == int64(1) })
			m := <-messages
			assert.Equal(t, m.Payload, "still here", m)
		})
	}
}
