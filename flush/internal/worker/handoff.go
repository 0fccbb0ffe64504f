package worker

import (
	"context"
	"slices"
)

// A stream's cursor stays before a deferred entry while later entries are written. Without a handoff, the next worker
// would write those again, and overwrite the application's edits to their rows.

// adoptHandoff continues each stream where the previous worker stopped.
func (s *Session) adoptHandoff(ctx context.Context) error {
	if !slices.ContainsFunc(s.job.Routes, hasCursors) {
		return nil
	}
	handoff, err := s.job.Ledger.ReadHandoff(ctx)
	if err != nil {
		return err
	}

	// After any other worker, a stream may have been rewound for a repair, or deleted and created again.
	s.hasHandoff = len(handoff.Streams) > 0
	if s.hasHandoff && handoff.Epoch == s.Epoch()-1 {
		s.pager.Adopt(handoff)
	}
	return nil
}

// storeHandoff stores the progress of streams for the next worker. No batch may be in flight.
func (s *Session) storeHandoff(ctx context.Context) {
	handoff := s.pager.Handoff(s.Epoch())
	isNeeded := len(handoff.Streams) > 0
	if !isNeeded && !s.hasHandoff {
		return
	}
	err := s.job.Ledger.WriteHandoff(ctx, handoff)
	s.hasHandoff = isNeeded || err != nil
	if err != nil && isNeeded {
		s.job.Log.Warn("can't store the progress of streams; the next worker may write some entries again", "error", err)
	}
}
