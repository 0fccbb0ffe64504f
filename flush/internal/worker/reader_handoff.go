package worker

import (
	"context"
	"slices"
)

// A stream's cursor stays before a waiting entry while later entries are written. Without a handoff, the next worker
// would write those again, and overwrite the application's edits to their rows.

// adoptHandoff continues each stream where the previous worker stopped.
func (rd *reader) adoptHandoff(ctx context.Context) error {
	if !slices.ContainsFunc(rd.job.Routes, hasCursors) {
		return nil
	}
	handoff, err := rd.job.Ledger.ReadHandoff(ctx)
	if err != nil {
		return err
	}

	// After any other worker, a stream may have been rewound for a repair, or deleted and created again.
	rd.hasHandoff = len(handoff.Streams) > 0
	if rd.hasHandoff && handoff.Epoch == rd.epoch()-1 {
		rd.pager.Adopt(handoff)
	}
	return nil
}

// storeHandoff stores the progress of streams for the next worker. No batch may be in flight.
func (rd *reader) storeHandoff(ctx context.Context) {
	handoff := rd.pager.Handoff(rd.epoch())
	isNeeded := len(handoff.Streams) > 0
	if !isNeeded && !rd.hasHandoff {
		return
	}
	err := rd.job.Ledger.WriteHandoff(ctx, handoff)
	rd.hasHandoff = isNeeded || err != nil
	if err != nil && isNeeded {
		rd.job.Log.Warn("can't store the progress of streams; the next worker may write some entries again", "error", err)
	}
}
