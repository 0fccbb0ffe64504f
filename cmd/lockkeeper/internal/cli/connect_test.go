package cli

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

func connectTo(t *testing.T, url string) *Server {
	t.Helper()
	a := new(App)
	a.redis.urls = redisURLs{url}
	s, err := a.Connect()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.Close)
	return s
}

func TestProxyThatRefusesHello(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	s := connectTo(t, "redis://"+redistest.StartTwemproxy(t, true, server)+"?read_timeout=1m")
	if err := s.Explain(s.Redis.Ping(t.Context()).Err()); err == nil || !strings.Contains(err.Error(), "proxy") {
		t.Errorf("got %v", err)
	}
	if connectTo(t, server.URL()+"?read_timeout=1m").findMistake(io.EOF) != "" {
		t.Error("a Redis server counts as a proxy")
	}
}

func TestReadTimeoutReachesTheSentinels(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	slow := redistest.NewProxy(t, redistest.Start(t).Addr())
	slow.Delay(sentinelTimeout + 20*time.Millisecond)
	s := connectTo(t, "redis-sentinel://"+slow.Addr()+"/mymaster?read_timeout=1m&protocol=2")
	// The server is no Sentinel. Its refusal shows that the client has waited for the answer.
	if err := s.Redis.Ping(t.Context()).Err(); err == nil || !strings.Contains(err.Error(), "unknown command") {
		t.Errorf("the client: %v", err)
	}
	if err := s.AskSentinel(slow.Addr(), func(c *redis.SentinelClient) error { return c.Ping(t.Context()).Err() }); err != nil {
		t.Errorf("AskSentinel: %v", err)
	}
}
