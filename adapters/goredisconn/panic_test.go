package goredisconn

import (
	"context"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/redis/go-redis/v9"
)

// A panickingClient panics on every call.
type panickingClient struct{ redis.UniversalClient }

func (panickingClient) Process(context.Context, redis.Cmder) error { panic("the client is broken") }
func (panickingClient) Subscribe(context.Context, ...string) *redis.PubSub {
	panic("the client is broken")
}

// A panic in a goroutine of this package must not end the program.
func TestPanicsAreErrors(t *testing.T) {
	t.Parallel()
	conn := New(panickingClient{})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	_, evalErr := conn.Eval(ctx, `return 1`, nil, nil)
	listenErr := conn.Listen(ctx, "news", func() { t.Error("ready must not be called") }, func(string) {})

	assert.ErrorContains(t, evalErr, "the client is broken")
	assert.ErrorContains(t, listenErr, "the client is broken")
}
