package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// previewTakeStream previews the stream entries that a take mapping hasn't consumed yet.
func (rc *Reconciler) previewTakeStream(
	ctx context.Context, r *route.Route, key string, visit previewFunc,
) error {
	var cursor string
	for {
		page, err := rc.Job.Ledger.ReadUntaken(ctx, key, r.Group, cursor)
		if err != nil {
			return err
		}

		v := &preview{}
		if page.MismatchReason != "" {
			v.parkKey(r, key, r.Mapper.ExplainMismatch(page.MismatchReason))
		}
		for i := range page.Items {
			v.addTaken(r, &page.Items[i])
		}
		if err := visit(v); err != nil {
			return err
		}

		if isLastPage := page.Next == ""; isLastPage {
			return nil
		}
		cursor = page.Next
	}
}

// previewStream previews all entries of a stream, for a mapping without take.
func (rc *Reconciler) previewStream(
	ctx context.Context, r *route.Route, key batch.DirtyKey, visit previewFunc,
) error {
	var lastID string
	for {
		tail, err := rc.Job.Redis.ReadTail(ctx, key.Key, lastID)
		if err != nil {
			return err
		}
		if tail == nil {
			return nil
		}

		v := &preview{}
		v.AddValue(r, key, &rows.Value{Type: rows.Stream, Tail: tail})
		if err := visit(v); err != nil {
			return err
		}

		if !tail.HasMore {
			return nil
		}
		lastID = tail.LastID()
	}
}
