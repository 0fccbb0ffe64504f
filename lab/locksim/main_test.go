package locksim

import (
	"context"
	"os"
	"runtime/debug"
	"testing"

	"github.com/redis/go-redis/v9"
)

// discardLogger discards the logs of go-redis, which would report every refused connection.
type discardLogger struct{}

func (discardLogger) Printf(context.Context, string, ...any) {}

func TestMain(m *testing.M) {
	redis.SetLogger(discardLogger{})
	debug.SetGCPercent(400) // histories allocate heavily
	os.Exit(m.Run())
}
