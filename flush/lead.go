package flush

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"runtime"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/worker"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// finishTimeout is how long the current batch may take after the process was asked to end.
const finishTimeout = 10 * time.Second

// ballastBytes is the size of a heap ballast: memory that the active worker allocates but never touches. The garbage
// collector runs whenever the heap has doubled. A worker has little live memory and each batch produces about 2 MiB of
// garbage, so without the ballast, the collector would run after nearly every batch.
const ballastBytes = 8 << 20

// Lead flushes under lease until ctx is canceled or the database rejects this worker's epoch. [Engine.Run] calls it
// whenever the worker is elected.
//
// Lead fails if claiming the job takes more than 30 seconds, so that a standby can take over. The limit doubles with
// each consecutive timeout, so a sink that is merely slow still succeeds.
func (e *Engine) Lead(ctx context.Context, lease *lockkeeper.Lease) error {
	workCtx, cancel := withTimeToFinish(ctx, lease)
	defer cancel()

	session, err := e.beginOrCancel(workCtx, cancel, lease)
	if err != nil {
		e.job.Log.Log(ctx, failureLevel(err), "elected, but the job could not be claimed", "error", err)
		e.reporter.RecordPass(err)
		return err
	}
	e.reporter.beginEpoch(session.Epoch())
	defer e.reporter.endEpoch()

	watchDrops := func(ctx context.Context) { session.worker.WatchDrops(ctx, e.reporter.recordMissingRows) }
	stopWatching := startTasks(ctx, e.warnOfServers, e.warnOfRivalJobs, e.watchUnmarked, e.watchUnwritable, watchDrops)
	err = session.run(ctx, workCtx)
	stopWatching()

	if e.cfg.Trace.Ended != nil {
		e.cfg.Trace.Ended(err)
	}

	shutDown := ctx.Err() != nil && !errors.Is(err, sqlfence.ErrFenced)
	steppedDown := errors.Is(err, ErrSteppedDown)
	isExpected := shutDown || steppedDown || errors.Is(err, worker.ErrLoadClaimed)

	level := failureLevel(err)
	if isExpected && !source.IsRefusal(err) {
		level = slog.LevelInfo
	}
	attrs := []slog.Attr{slog.Any("epoch", session.Epoch())}
	isCleanStop := shutDown && errors.Is(err, context.Cause(ctx)) && !errors.Is(err, lockkeeper.ErrLost)
	if !isCleanStop {
		attrs = append(attrs, slog.Any("error", err))
	}
	e.job.Log.LogAttrs(ctx, level, "term ended", attrs...)

	if shutDown && !steppedDown {
		return nil
	}
	return err
}

// beginOrCancel is Begin, but calls cancel if the claim takes too long. A deadline would also end a successful term,
// because a custom sink may keep the context of its Claim.
func (e *Engine) beginOrCancel(ctx context.Context, cancel context.CancelFunc, lease *lockkeeper.Lease) (*Session, error) {
	timeout := job.WriteTimeout << e.claimTimeouts.Load()
	timer := time.AfterFunc(timeout, cancel)
	term, control, err := e.bindAndClaim(ctx, lease)
	if !timer.Stop() {
		e.claimTimeouts.Add(1)
		return nil, fmt.Errorf("flush: no response to the claim within %s: %w", timeout, context.DeadlineExceeded)
	}
	e.claimTimeouts.Store(0)
	if err != nil {
		return nil, err
	}
	return e.startSession(ctx, term, control)
}

// withTimeToFinish returns a context that outlives ctx by finishTimeout, so that the worker can finish its
// current batch at shutdown. It never outlives the lease.
func withTimeToFinish(ctx context.Context, lease *lockkeeper.Lease) (context.Context, context.CancelFunc) {
	workCtx, cancel := lease.Bind(context.WithoutCancel(ctx))
	stopWatching := context.AfterFunc(ctx, func() {
		_ = sleep(workCtx, finishTimeout)
		cancel()
	})
	return workCtx, func() {
		stopWatching()
		cancel()
	}
}

// run scans and flushes until ctx is canceled or the epoch ends. Batches run under workCtx.
func (s *Session) run(ctx, workCtx context.Context) error {
	stopScans := s.worker.StartScans(ctx)

	ballast := make([]byte, ballastBytes)
	err := s.worker.Run(ctx, workCtx)
	runtime.KeepAlive(ballast)

	stopScans()
	return err
}

// failureLevel returns the log level for a failure. A request that Redis refuses, for example because of a
// missing permission, will fail again until an operator acts.
func failureLevel(err error) slog.Level {
	if source.IsRefusal(err) {
		return slog.LevelError
	}
	return slog.LevelWarn
}
