package flushtest

import (
	"cmp"
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/store"
)

// StartWorker starts a worker on a sink, and stops it at the end of the test. change may edit its Config, or be nil.
func (w *Env) StartWorker(name string, sink flush.Sink, change func(*flush.Config)) *Worker {
	w.T.Helper()
	wk := &Worker{t: w.T, name: name, ended: make(chan error, 1)}
	log := slog.New(slog.NewTextHandler(io.MultiWriter(w.T.Output(), &wk.Log), nil)).With("worker", name)
	wk.Locks = w.NewLocks(lockkeeper.Config{Label: name, Logger: log})
	cfg := w.Config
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
	engine, err := flush.New(w.Conn, sink, cfg)
	if err != nil {
		w.T.Fatal(err)
	}
	var ctx context.Context
	ctx, wk.Cancel = context.WithCancel(context.Background())
	go func() { wk.ended <- engine.Run(ctx, wk.Locks) }()
	w.T.Cleanup(wk.Stop)
	return wk
}

// StartWorkerWithShortLockTimeout runs a worker with a pool of its own, which waits for a lock as briefly as the binary's does on MySQL.
func (w *Env) StartWorkerWithShortLockTimeout() *Worker {
	d, err := store.Parse(w.Database.URL)
	w.RequireNoError(err)
	db, _, err := d.WithLimits(time.Hour, time.Second).Open(w.T.Context())
	w.RequireNoError(err)
	w.T.Cleanup(func() { _ = db.Close() }) // the worker has stopped by then
	return w.StartWorker("a", w.NewSink(db), nil)
}

// NewLocks returns a lock client whose leases outlast the test, unless the world has a TTL.
func (w *Env) NewLocks(cfg lockkeeper.Config) *lockkeeper.Client {
	w.T.Helper()
	cfg.TTL = cmp.Or(w.TTL, time.Hour)
	locks, err := lockkeeper.New(w.Conn, cfg)
	if err != nil {
		w.T.Fatal(err)
	}
	w.T.Cleanup(func() {
		if err := locks.Close(context.Background()); err != nil {
			w.T.Error(err)
		}
	})
	return locks
}
