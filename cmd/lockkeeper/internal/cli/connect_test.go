package cli

import (
	"fmt"
	"io"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func connectTo(t *testing.T, url string) *Server {
	t.Helper()
	a := new(App)
	a.redis.urls = redisURLs{url}
	s, err := a.Connect()
	require.NoError(t, err)
	t.Cleanup(s.Close)
	return s
}

func TestProxyThatRejectsHelloIsDiagnosed(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)

	const useHashTags = true
	s := connectTo(t, "redis://"+redistest.StartTwemproxy(t, useHashTags, server)+"?read_timeout=1m")
	assert.ErrorContains(t, s.Explain(s.Redis.Ping(t.Context()).Err()), "proxy")

	direct := connectTo(t, server.URL()+"?read_timeout=1m")
	assert.Equal(t, direct.diagnose(io.EOF), "", "a Redis server must not be mistaken for a proxy")
}

func TestReadTimeoutReachesTheSentinels(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	slow := redistest.NewProxy(t, redistest.Start(t).Addr())
	slow.Delay(sentinelTimeout + 20*time.Millisecond)
	s := connectTo(t, "redis-sentinel://"+slow.Addr()+"/mymaster?read_timeout=1m&protocol=2")

	// The server isn't a Sentinel. Its error reply shows that the client waited for the response.
	assert.ErrorContains(t, s.Redis.Ping(t.Context()).Err(), "unknown command")
	err := s.AskSentinel(slow.Addr(), func(c *redis.SentinelClient) error { return c.Ping(t.Context()).Err() })
	assert.NoError(t, err)
}

// Without this option, go-redis ignores a user that has no password: see AuthEmptyPassword in its options.go.
func TestAuthEmptyPasswordSelectsTheUser(t *testing.T) {
	t.Parallel()
	const query = "?auth_empty_password=true&read_timeout=1m"
	if _, err := redis.ParseURL("redis://host" + query); err != nil {
		t.Skip("this go-redis lacks auth_empty_password")
	}
	group := redistest.StartSentinel(t)
	node := redistest.StartCluster(t, 1, 0)[0]
	for _, server := range []*redistest.Server{group.Primary(), node} {
		server.Do(t, "ACL", "SETUSER", "app", "on", "nopass", "~*", "+@all")
	}

	for name, url := range map[string]string{
		"one server": "redis://app@" + group.Primary().Addr(),
		"Sentinel":   fmt.Sprintf("redis-sentinel://app@%s/%s", group.Addrs()[0], group.Name),
		"cluster":    "redis-cluster://app@" + node.Addr(),
	} {
		t.Run(name, func(t *testing.T) {
			user, err := connectTo(t, url+query).Redis.Do(t.Context(), "ACL", "WHOAMI").Text()

			assert.NoError(t, err)
			assert.Equal(t, user, "app")
		})
	}
}
