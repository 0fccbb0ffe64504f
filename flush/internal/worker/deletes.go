package worker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// addDeletes adds deletes for the entries that were removed from the batch's Redis keys. For example, if a
// hash has lost a field, the row of that field must go. Such rows are found by comparing the table with each Redis
// key's contents, which are the entries that it has now.
func (s *Session) addDeletes(ctx context.Context, b *pendingBatch) error {
	s.pauser.addPauses(b.Control)
	for _, r := range s.job.Routes {
		contents := b.ContentsOf(r)
		if len(contents) == 0 {
			continue
		}
		if err := s.addMappingDeletes(ctx, b, r, contents); err != nil {
			return err
		}

		// The mapping may have been paused earlier, or by the call above.
		if s.pauser.paused[r.Name] {
			for _, c := range contents {
				b.DeferMark(s.job.Keys.Held(r.Name), c.Mark)
			}
		}
	}
	return nil
}

// addMappingDeletes adds the deletes for one mapping, and pauses it if its table has the wrong schema.
func (s *Session) addMappingDeletes(
	ctx context.Context, b *pendingBatch, r *route.Route, contents []batch.Contents,
) error {
	if s.pauser.paused[r.Name] {
		return nil
	}
	if s.sink.SQL != nil && s.sink.SQL.IsLocked(ctx, r) {
		// Reading a locked table would make the other mappings wait, so retry these Redis keys later.
		for _, c := range contents {
			b.DeferLockedChange(&batch.Change{Route: r, Mark: c.Mark})
		}
		return nil
	}

	if err := batch.AddDeletes(ctx, s.job, s.sink.Rows, b.Batch, r); err != nil {
		if s.sink.Class(err) == dialect.BadSchema {
			return s.pauser.pauseTemporarily(ctx, r.Name, err.Error())
		}
		return err
	}
	return nil
}
