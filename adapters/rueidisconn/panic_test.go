package rueidisconn

import (
	"context"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// A panickingClient panics as soon as it has to send a command.
type panickingClient struct{ rueidis.Client }

func (panickingClient) Do(context.Context, rueidis.Completed) rueidis.RedisResult {
	panic("the client is broken")
}
func (panickingClient) Dedicate() (rueidis.DedicatedClient, func()) { panic("the client is broken") }

// A panic in a goroutine of this package must not end the program.
func TestPanicsAreErrors(t *testing.T) {
	t.Parallel()
	conn := New(panickingClient{connect(t, options(redistest.Target{Addr: redistest.Start(t).Addr()}))})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()

	_, evalErr := conn.Eval(ctx, `return 1`, nil, nil)
	listenErr := conn.Listen(ctx, "news", func() { t.Error("ready must not be called") }, func(string) {})

	assert.ErrorContains(t, evalErr, "the client is broken")
	assert.ErrorContains(t, listenErr, "the client is broken")
}
