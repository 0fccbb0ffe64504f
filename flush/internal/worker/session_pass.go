package worker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

const (
	// lockedRowsTimeout is how long Pass keeps retrying rows that another transaction has locked.
	lockedRowsTimeout = 5 * time.Second

	// lockedRowsPollInterval is how often Pass checks whether those rows are due for a retry.
	lockedRowsPollInterval = retry.MinDelay / 4

	// maxPassTime is how long a pass of Run keeps reading batches. Under constant load, it would otherwise never end,
	// and only a new pass resumes mappings, requeues all waiting marks and clears the last error from the status.
	maxPassTime = 5 * time.Second
)

// Pass flushes the pending changes once, and returns the counters of the acknowledged batches. No background scans or
// later passes accompany it, so it scans first and waits briefly for locked rows. It fails with dialect.ErrBusy if
// they stay locked.
func (s *Session) Pass(ctx context.Context) (Stats, error) {
	defer s.reader.storeHandoff(ctx) // any Pass may be the session's last

	if err := s.scanPolledMappings(ctx); err != nil {
		return Stats{}, err
	}
	s.cleanup.makeDue() // have this pass check whether parked keys and entries still exist in Redis

	total, err := s.passUntilSettled(ctx)
	if err != nil {
		return total, err
	}
	if s.consumer != nil && s.consumer.IsHalted() {
		return total, guard.ErrRestored
	}
	return total, nil
}

// passUntilSettled is passUntilUnlocked, repeated for a limited time while changes wait for other mappings only to be
// dropped or parked afterward. Otherwise, a program that begins a session for each Pass would never dispose of them.
func (s *Session) passUntilSettled(ctx context.Context) (total Stats, err error) {
	const maxPasses = 5
	for pass := 1; ; pass++ {
		s.delaysOutcome = false
		stats, err := s.passUntilUnlocked(ctx)
		total.Add(stats)
		if err == nil && pass > 1 && s.passIsDue { // the pass has requeued the waiting marks
			stats, err = s.passUntilUnlocked(ctx)
			total.Add(stats)
		}
		if err != nil || !s.delaysOutcome || pass == maxPasses {
			return total, err
		}
		if err := backoff.Sleep(ctx, retry.MinDelay, nil); err != nil {
			return total, err
		}
	}
}

// passUntilUnlocked runs a pass, and repeats it while changes wait for locked rows.
func (s *Session) passUntilUnlocked(ctx context.Context) (Stats, error) {
	// There is no graceful stop here: canceling ctx also aborts requests.
	work := ctx
	total, err := s.pass(ctx, work, untilIdle)
	if err != nil {
		return total, err
	}

	deadline := time.Now().Add(lockedRowsTimeout)
	for s.writer.hasLockedRows(s.consumer) {
		if time.Now().After(deadline) {
			return total, fmt.Errorf("flush: some changes are still pending: %w", dialect.ErrBusy)
		}
		if err := backoff.Sleep(ctx, lockedRowsPollInterval, nil); err != nil {
			return total, err
		}
		stats, err := s.pass(ctx, work, untilIdle)
		total.Add(stats)
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// scanPolledMappings marks the changed keys of polled mappings as dirty. A polled mapping has no scan interval, but
// still relies on the worker to find its changes, for example because it uses take, follow or a fixed key name.
func (s *Session) scanPolledMappings(ctx context.Context) error {
	polled := s.job.Routes.Scanned().Filter(func(r *route.Route) bool { return r.IsPolled })
	if len(polled) == 0 {
		return nil
	}
	const marksDeletes = true
	_, err := s.finder.ScanOnce(ctx, polled, marksDeletes)
	return err
}

// pass runs one pass. It returns the counters of the acknowledged batches, even if it fails.
func (s *Session) pass(ctx, work context.Context, isOver stopCondition) (Stats, error) {
	s.beginPass()
	err := s.flushAll(ctx, work, isOver)
	s.endPass(err)
	return s.total, err
}

func (s *Session) beginPass() {
	continuesWork := s.passFailed || s.passTimedOut
	s.reader.beginPass()
	s.writer.beginPass(continuesWork)

	s.total = Stats{}
	s.passIsDue = false
	s.passTimedOut = false
}

func (s *Session) endPass(err error) {
	s.passFailed = isFailure(err)
	s.reader.endPass(err)
	s.writer.endPass(err)
}

// requestPass makes the next pass start without a delay if isDue is true.
func (s *Session) requestPass(isDue bool) { s.passIsDue = s.passIsDue || isDue }

// isFailure reports whether a pass that returned err has failed. A paused or halted job doesn't count as a failure.
func isFailure(err error) bool {
	return err != nil && !errors.Is(err, guard.ErrPaused)
}

// flushAll flushes the dirty keys. If the database was restored from a backup, it also rewrites all other keys.
func (s *Session) flushAll(ctx, work context.Context, isOver stopCondition) error {
	// Resend the acknowledgments that Redis hasn't confirmed before their keys can be written again. A delayed one
	// could otherwise store the digest of an older value.
	if err := s.repeatAcks(work); err != nil {
		return err
	}

	shouldStop := func(b *pendingBatch) bool {
		if s.isPaced && s.writer.owesTurnAfter(b) {
			s.passIsDue = true
			return true
		}
		s.passTimedOut = isOver(b)
		return s.passTimedOut || s.isRewriteDue()
	}
	for {
		if err := s.flushBatches(ctx, work, shouldStop); err != nil {
			return err
		}
		if ctx.Err() != nil || !s.isRewriteDue() {
			return nil
		}
		if err := s.rewriteAll(ctx, work); err != nil {
			return err
		}
	}
}

// flushBatches flushes batches until no changes are pending, or shouldStop returns true.
func (s *Session) flushBatches(ctx, work context.Context, shouldStop stopCondition) error {
	first, err := s.readAlone(work)
	if err != nil {
		return err
	}

	// The first batch also says whether the job has parked keys or waiting marks. Clear the parked keys that have left
	// Redis, and return the waiting marks that are due to the dirty set.
	s.unparkRemoved(work, first)
	passIsDue, err := s.writer.requeueMarks(work, &first.Page)
	if err != nil {
		return err
	}
	s.requestPass(passIsDue)

	s.sweepCursors(work, first)

	p := &pipeline{session: s, reader: s.reader, writer: s.writer, shouldStop: shouldStop, toWrite: first}
	return p.run(ctx, work)
}
