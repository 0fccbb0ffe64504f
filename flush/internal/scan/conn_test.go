package scan_test

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// A spyConn calls onRequest before each request that names one Redis key.
type spyConn struct {
	flushtest.NoDeadlineConn
	key       string
	onRequest func()
}

func (c *spyConn) observe(keys ...string) {
	if slices.Contains(keys, c.key) {
		c.onRequest()
	}
}

func (c *spyConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	c.observe(keys...)
	return c.NoDeadlineConn.EvalSha(ctx, sha, keys, args)
}

func (c *spyConn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	c.observe(key)
	return c.NoDeadlineConn.Command(ctx, name, key, args...)
}

func (c *spyConn) Pipeline(ctx context.Context, commands []lockkeeper.Command) ([]any, error) {
	for _, command := range commands {
		c.observe(command.Key)
	}
	return c.NoDeadlineConn.Pipeline(ctx, commands)
}

// startWorkerOn runs a worker on conn until stop is called or the test ends. Its log includes the debug level.
func startWorkerOn(
	env *flushtest.Env, conn lockkeeper.Conn, interval time.Duration,
) (log *flushtest.LogBuffer, stop func()) {
	log = new(flushtest.LogBuffer)
	engine := env.NewEngine(conn, func(cfg *flush.Config) {
		cfg.Interval = interval
		cfg.Logger = slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelDebug}))
	})
	locks := env.NewLocks(lockkeeper.Config{})

	ctx, cancel := context.WithCancel(env.T.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = engine.Run(ctx, locks) }) // it ends with ctx
	stop = func() {
		cancel()
		running.Wait()
	}
	env.T.Cleanup(stop)
	return log, stop
}
