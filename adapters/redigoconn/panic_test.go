package redigoconn

import (
	"context"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// A panic in a goroutine of this package must not end the program.
func TestPanicsAreErrors(t *testing.T) {
	t.Parallel()
	conn := New(&redis.Pool{Dial: func() (redis.Conn, error) { panic("Dial is broken") }})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	_, evalErr := conn.Eval(ctx, `return 1`, nil, nil)
	listenErr := conn.Listen(ctx, "news", func() { t.Error("ready must not be called") }, func(string) {})

	assert.ErrorContains(t, evalErr, "Dial is broken")
	assert.ErrorContains(t, listenErr, "Dial is broken")
}
