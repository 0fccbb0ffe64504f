package flush

import (
	"context"
	"errors"
	"log/slog"
	"runtime"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// ballastBytes is the size of a heap ballast: memory that the active worker allocates but never touches. The garbage
// collector runs whenever the heap has doubled. A worker has little live memory and each batch produces about 2 MiB of
// garbage, so without the ballast, the collector would run after nearly every batch.
const ballastBytes = 8 << 20

// Lead flushes under lease until ctx is canceled or the database rejects this worker's epoch. [Engine.Run] calls it
// whenever the worker is elected.
func (e *Engine) Lead(ctx context.Context, lease *lockkeeper.Lease) error {
	// The current batch is finished after ctx ends, but never beyond the lease.
	work, cancel := lease.Bind(context.WithoutCancel(ctx))
	defer cancel()
	stopFinishing := context.AfterFunc(ctx, func() {
		_ = sleep(work, finishTimeout)
		cancel()
	})
	defer stopFinishing()
	session, err := e.Begin(work, lease)
	if err != nil {
		level := slog.LevelWarn
		if source.IsRefusal(err) {
			level = slog.LevelError
		}
		e.job.Log.Log(ctx, level, "elected, but the job could not be claimed", "error", err)
		e.reporter.RecordPass(err)
		return err
	}
	e.reporter.setEpoch(session.Epoch())
	defer e.reporter.setEpoch(0)
	stopScans := session.worker.StartScans(ctx)
	ballast := make([]byte, ballastBytes)
	err = session.worker.Run(ctx, work)
	runtime.KeepAlive(ballast)
	stopScans()
	if e.cfg.Trace.Ended != nil {
		e.cfg.Trace.Ended(err)
	}
	shutDown := ctx.Err() != nil && !errors.Is(err, sqlfence.ErrFenced)
	steppedDown := errors.Is(err, ErrSteppedDown)
	yieldedToLoad := errors.Is(err, worker.ErrLoadClaimed)
	level := slog.LevelInfo
	switch {
	case source.IsRefusal(err):
		level = slog.LevelError // it will fail again until an operator fixes it
	case !shutDown && !steppedDown && !yieldedToLoad:
		level = slog.LevelWarn
	}
	e.job.Log.Log(ctx, level, "term ended", "epoch", session.Epoch(), "error", err)
	if shutDown && !steppedDown {
		return nil
	}
	return err
}
