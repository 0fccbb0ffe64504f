package flushtest

import (
	"testing"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// Timeout limits operations that hang only in a failing test.
const Timeout = time.Minute

// StartRedis starts a real server for one test, and returns its client.
func StartRedis(t *testing.T) *redis.Client {
	t.Helper()
	return NewClient(t, redistest.Start(t).Addr())
}

// StartMiniredis starts a Redis inside the process, as the demo does, and returns its client.
func StartMiniredis(t *testing.T) *redis.Client {
	t.Helper()
	return NewClient(t, miniredis.RunT(t).Addr())
}

// NewClient returns a client with long timeouts, which is closed after the test.
func NewClient(t *testing.T, addr string) *redis.Client {
	t.Helper()
	rdb := redis.NewClient(&redis.Options{Addr: addr, ContextTimeoutEnabled: true, ReadTimeout: Timeout, DialTimeout: Timeout})
	t.Cleanup(func() {
		assert.NoError(t, rdb.Close())
	})

	return rdb
}

// ReplySize returns the length of all strings in a reply.
func ReplySize(reply any) int {
	switch v := reply.(type) {
	case string:
		return len(v)
	case []any:
		n := 0
		for i := range v {
			n += ReplySize(v[i])
		}
		return n
	}

	return 0
}
