package worker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// addDeletes adds deletes for the entries that were removed from the batch's Redis keys.
func (s *Session) addDeletes(ctx context.Context, b *pendingBatch) error {
	s.pauser.notePauses(b.Control)
	for _, r := range s.job.Routes {
		contents := b.ContentsOf(r)
		if len(contents) == 0 {
			continue
		}
		if err := s.addMappingDeletes(ctx, b, r, contents); err != nil {
			return err
		}
		if s.pauser.paused[r.Name] {
			for _, c := range contents {
				b.DeferMark(s.job.Keys.Held(r.Name), c.Mark)
			}
		}
	}
	return nil
}

// addMappingDeletes adds the deletes for one mapping, and pauses it if its table has the wrong schema.
func (s *Session) addMappingDeletes(ctx context.Context, b *pendingBatch, r *route.Route, contents []batch.Contents) error {
	if s.pauser.paused[r.Name] {
		return nil
	}
	if s.sink.SQL != nil && s.sink.SQL.IsLocked(ctx, r) { // don't make the other mappings wait
		for _, c := range contents {
			b.DeferLockedChange(&batch.Change{Route: r, Mark: c.Mark})
		}
		return nil
	}
	if err := batch.AddDeletes(ctx, s.job, s.sink.Rows, b.Batch, r); err != nil {
		if s.sink.Class(err) == dialect.BadSchema {
			return s.pauser.pauseMapping(ctx, r.Name, err.Error(), resumeAutomatically)
		}
		return err
	}
	return nil
}
