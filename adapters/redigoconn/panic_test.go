package redigoconn

import (
	"context"
	"testing"
	"time"

	"github.com/gomodule/redigo/redis"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func wantText(t *testing.T, err error, want string) {
	t.Helper()
	assert.ErrorContains(t, err, want)
}

// A panic in a goroutine of this package must not end the program.
func TestPanicsAreErrors(t *testing.T) {
	t.Parallel()
	conn := New(&redis.Pool{Dial: func() (redis.Conn, error) { panic("Dial is broken") }})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	_, err := conn.Eval(ctx, `return 1`, nil, nil)
	wantText(t, err, "Dial is broken")
	wantText(t, conn.Listen(ctx, "news", func() { t.Error("ready was called") }, func(string) {}), "Dial is broken")
}
