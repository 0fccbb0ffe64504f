package rueidisconn

import (
	"context"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A broken client panics as soon as it has to send a command.
type broken struct{ rueidis.Client }

func (broken) Do(context.Context, rueidis.Completed) rueidis.RedisResult {
	panic("the client is broken")
}
func (broken) Dedicate() (rueidis.DedicatedClient, func()) { panic("the client is broken") }

// A panic in a goroutine of this package must not end the program.
func TestPanicsAreErrors(t *testing.T) {
	t.Parallel()
	conn := New(broken{connect(t, options(redistest.Target{Addr: redistest.Start(t).Addr()}))})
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
