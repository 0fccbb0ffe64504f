package worker

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// addDeletes adds deletes for the rows whose entries were removed from the batch's Redis keys. For example, if the
// table has rows for the fields a and b of the hash cart:7, whose contents are now just a, the row for b must go.
func (w *writer) addDeletes(ctx context.Context, b *pendingBatch) error {
	w.pauser.addPauses(b.Control)
	for _, r := range w.job.Routes {
		contents := b.ContentsOf(r)
		err := w.addMappingDeletes(ctx, b, r, contents)
		if err == nil {
			err = w.protectSharedRows(ctx, b, r)
		}
		if err != nil && w.sink.Class(err) == dialect.BadSchema {
			err = w.pauser.pauseTemporarily(ctx, r.Name, err.Error())
		}
		if err != nil {
			return err
		}

		// A paused mapping's keys wait until it resumes. This comes last because a schema error may pause it.
		if w.pauser.paused[r.Name] {
			for _, c := range contents {
				b.MoveMark(w.job.Keys.Held(r.Name), c.Mark)
			}
		}
	}
	return nil
}

// addMappingDeletes adds the deletes for one mapping.
func (w *writer) addMappingDeletes(
	ctx context.Context, b *pendingBatch, r *route.Route, contents []batch.Contents,
) error {
	if len(contents) == 0 || w.pauser.paused[r.Name] {
		return nil
	}
	if w.sink.SQL != nil && w.sink.SQL.IsLocked(ctx, r) {
		// Reading a locked table would make the other mappings wait, so retry these Redis keys later.
		for _, c := range contents {
			b.WaitForLock(&batch.Change{Route: r, Mark: c.Mark})
		}
		return nil
	}

	if err := batch.AddDeletes(ctx, w.job, w.sink.Rows, b.Batch, r); err != nil {
		return err
	}
	isDelete := func(c batch.Change) bool { return c.Route == r && c.IsDelete }
	if !slices.ContainsFunc(b.Changes, isDelete) {
		return nil
	}

	// A pause doesn't wait for the batches in flight, so the operator may have imported these rows since pausing.
	control, err := w.job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	// The other changes must wait too, because they may depend on a delete, such as one that frees a unique value.
	w.pauser.addPauses(control)
	if control.IsPaused() {
		for _, mapping := range w.job.Routes {
			w.pauser.paused[mapping.Name] = true // until the next pass reloads the pauses
		}
	}
	return nil
}
