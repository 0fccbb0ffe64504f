package worker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
)

// rewriteStep is how many keys rewriteAll marks before it flushes them, so that their marks need little memory on Redis.
const rewriteStep = 20_000

// rewriteAll marks all keys of the mappings without Take, because the database has gone back in time. It flushes them in
// steps meanwhile. ctx and work are as in pass.
func (s *Session) rewriteAll(ctx, work context.Context) error {
	seen, flushed := s.lastControl, 0
	_, err := s.job.MarkAllKeys(work, "", func(p job.MarkProgress) error {
		flushed = min(flushed, p.Done) // the walk may have begun again
		if p.Done-flushed < rewriteStep || ctx.Err() != nil {
			return context.Cause(ctx) // nil, so that the walk goes on, unless ctx has ended
		}
		// The application marks keys too, so the marks may never run out. The walk goes on after twice its own number.
		enough := s.total.Keys + 2*(p.Done-flushed)
		flushed = p.Done
		return s.flushBatches(ctx, work, func() bool { return s.total.Keys >= enough })
	})
	if err != nil {
		return err
	}
	return s.job.Ledger.EndRewrite(work, seen)
}
