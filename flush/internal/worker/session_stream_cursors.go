package worker

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A stream that expires isn't marked as dirty, so no batch removes its cursor. The worker finds such cursors much as
// Redis finds expired keys: it periodically samples one page, and continues while many of them are stale.
const (
	cursorSweepInterval = 10 * time.Second
	maxCursorSweepTime  = time.Second
	cursorSampleSize    = 20
	toleratedStaleShare = 0.05 // of a page
)

// A cursorSweep tracks the search for the cursors of streams that no longer exist.
type cursorSweep struct {
	nextPage string
	dueAt    time.Time
}

// hasCursors reports whether the job stores a cursor for each of a mapping's Redis keys.
func hasCursors(r *route.Route) bool { return !r.Take && r.Mapper.Type == rows.Stream }

// sweepCursors continues the sweep if it is due. b is the first batch of a pass.
func (s *Session) sweepCursors(ctx context.Context, b *pendingBatch) {
	began := time.Now()
	if b.stopErr != nil || began.Before(s.sweep.dueAt) || !slices.ContainsFunc(s.job.Routes, hasCursors) {
		return
	}
	s.sweep.dueAt = began.Add(cursorSweepInterval)

	for time.Since(began) < maxCursorSweepTime {
		expectsMore, err := s.sweepCursorPage(ctx)
		if err != nil {
			// A warning is enough: if Redis is failing, the batches report it.
			s.job.WarnOnce("", "failed to remove the cursors of deleted streams; will retry", "error", err)
			return
		}
		if !expectsMore {
			return
		}
	}
}

// sweepCursorPage removes the stale cursors of one page, and reports whether the next page is worth checking now.
func (s *Session) sweepCursorPage(ctx context.Context) (expectsMore bool, err error) {
	cursors, next, err := s.job.Ledger.ReadCursorPage(ctx, s.sweep.nextPage)
	if err != nil {
		return false, err
	}
	s.sweep.nextPage = next // move on even if this page fails

	stale, err := s.findGoneStreams(ctx, cursors)
	if err != nil || len(stale) == 0 {
		return false, err
	}
	// A stream that Redis has lost may be restored, and would then be written again from its start.
	if _, err := s.guard.HaltOnLossOfKeys(ctx, stale); err != nil {
		return false, err
	}
	if err := s.job.Ledger.RemoveCursors(ctx, cursors, stale); err != nil {
		return false, err
	}
	return next != "" && float64(len(stale)) > toleratedStaleShare*float64(len(cursors)), nil
}

// findGoneStreams returns the streams that no longer exist. It leaves the dirty ones to their batches. Each
// check costs several commands, so it gives up if a random sample has no such stream.
func (s *Session) findGoneStreams(ctx context.Context, cursors ledger.CursorPage) ([]string, error) {
	var streams []string
	for stream := range cursors {
		// The worker may have no permission for the streams of a former mapping.
		if r, _ := s.job.Routes.Match(stream); r != nil && hasCursors(r) {
			streams = append(streams, stream)
		}
	}
	if len(streams) > cursorSampleSize {
		rand.Shuffle(len(streams), func(i, j int) { streams[i], streams[j] = streams[j], streams[i] })
		if gone, err := s.filterGone(ctx, streams[:cursorSampleSize]); err != nil || len(gone) == 0 {
			return nil, err
		}
	}
	slices.Sort(streams)
	return s.filterGone(ctx, streams)
}

// filterGone returns the streams that neither exist nor are dirty.
func (s *Session) filterGone(ctx context.Context, streams []string) (gone []string, err error) {
	states, err := s.job.Ledger.KeyStates(ctx, streams)
	if err != nil {
		return nil, err
	}
	for i, state := range states {
		if !state.Exists && !state.Marked {
			gone = append(gone, streams[i])
		}
	}
	return gone, nil
}
