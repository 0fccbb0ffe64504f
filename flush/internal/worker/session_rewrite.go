package worker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

// rewriteStep is how many keys rewriteAll marks before it flushes them. It bounds the Redis memory used by the marks.
const rewriteStep = 20_000

// isRewriteDue reports whether all keys must be written again, because the database was restored from a backup.
func (s *Session) isRewriteDue() bool { return s.lastControl.IsRewriteDue() }

// rewriteAll marks every key of the mappings without take as dirty, and flushes after each rewriteStep keys. The
// caller flushes the remainder.
func (s *Session) rewriteAll(ctx, work context.Context) error {
	const allMappings = ""
	controlAtStart := s.lastControl
	flushed := 0
	onFull := func(fullErr error) error { return s.freeMemory(ctx, work, fullErr) }
	_, err := s.job.MarkAllKeys(work, allMappings, onFull, func(progress job.MarkProgress) error {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		flushed = min(flushed, progress.Done) // the scan may have restarted
		pending := progress.Done - flushed
		if pending < rewriteStep {
			return nil
		}
		flushed = progress.Done
		return s.flushRewriteStep(ctx, work, pending)
	})
	if err != nil {
		return err
	}
	return s.job.Ledger.EndRewrite(work, controlAtStart)
}

// freeMemory flushes part of the backlog, because Redis is too full for the rewrite's marks. Failing the pass instead
// would restart the rewrite, which might then never finish. It returns fullErr if there is nothing to flush.
func (s *Session) freeMemory(ctx, work context.Context, fullErr error) error {
	flushed := func() int { return s.total.Keys + s.total.Taken + s.total.Dropped + s.total.Parked }
	before := flushed()
	isOver := stopAfter(maxPassTime)
	shouldStop := func(b *pendingBatch) bool {
		return flushed() >= before+rewriteStep || flushed() > before && isOver(b)
	}
	if err := s.flushBatches(ctx, work, shouldStop); err != nil {
		return err
	}
	if flushed() == before {
		return fullErr
	}
	return context.Cause(ctx)
}

// flushRewriteStep flushes the keys that rewriteAll has just marked. The application keeps writing, so the worker
// may never be idle. The step therefore ends once the dirty keys no longer fill a batch, or after twice as many keys
// as were marked.
func (s *Session) flushRewriteStep(ctx, work context.Context, marked int) error {
	limit := s.total.Keys + 2*marked
	return s.flushBatches(ctx, work, func(b *pendingBatch) bool { return !b.hasMoreMarks || s.total.Keys >= limit })
}
