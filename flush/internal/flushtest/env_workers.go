package flushtest

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// StartWorker starts a worker on a sink, and stops it at the end of the test. change may edit its Config, or be nil.
func (env *Env) StartWorker(name string, sink flush.Sink, change func(*flush.Config)) *Worker {
	env.T.Helper()
	wk := &Worker{t: env.T, name: name, ended: make(chan error, 1)}
	log := slog.New(slog.NewTextHandler(io.MultiWriter(env.T.Output(), &wk.Log), nil)).With("worker", name)
	wk.Locks = env.NewLocks(lockkeeper.Config{Label: name, Logger: log})
	cfg := env.Config
	cfg.Interval = 20 * time.Millisecond
	cfg.Logger = log
	cfg.Trace.Began = func(epoch int64) {
		wk.IsActive.Store(true)
		wk.LastEpoch.Store(epoch)
		wk.Terms.Add(1)
	}

	cfg.Trace.Ended = func(error) { wk.IsActive.Store(false) }
	if change != nil {
		change(&cfg)
	}

	engine, err := flush.New(env.Conn, sink, cfg)
	require.NoError(env.T, err)

	var ctx context.Context
	ctx, wk.Cancel = context.WithCancel(context.Background())
	go func() { wk.ended <- engine.Run(ctx, wk.Locks) }()
	env.T.Cleanup(wk.Stop)
	return wk
}

// NewLocks returns a lock client whose leases outlast the test, unless Env.TTL is set.
func (env *Env) NewLocks(cfg lockkeeper.Config) *lockkeeper.Client {
	env.T.Helper()
	cfg.TTL = cmp.Or(env.TTL, time.Hour)
	cfg.UnsafeFailover = true // the tests with Sentinel kill the primary
	locks, err := lockkeeper.New(env.Conn, cfg)
	require.NoError(env.T, err)
	env.T.Cleanup(func() {
		assert.NoError(env.T, locks.Close(context.Background()))
	})

	return locks
}
