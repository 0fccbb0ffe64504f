package goredisconn

import (
	"context"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/redis/go-redis/v9"
)

// A broken client panics at every call.
type broken struct{ redis.UniversalClient }

func (broken) Process(context.Context, redis.Cmder) error         { panic("the client is broken") }
func (broken) Subscribe(context.Context, ...string) *redis.PubSub { panic("the client is broken") }

// A panic in a goroutine of this package must not end the program.
func TestPanicsAreErrors(t *testing.T) {
	t.Parallel()
	conn := New(broken{})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := conn.Eval(ctx, `return 1`, nil, nil)
	for what, err := range map[string]error{
		"Eval":   err,
		"Listen": conn.Listen(ctx, "news", func() { t.Error("ready was called") }, func(string) {}),
	} {
		assert.ErrorContains(t, err, "the client is broken", what)
	}
}
