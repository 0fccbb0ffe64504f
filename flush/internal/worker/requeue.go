package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// requeueMarks returns deferred marks to the dirty set, where the next pass finds them. There are three kinds:
//
//   - Held: the mapping was paused. The mark stays in that mapping's Keys.Held set until the pause ends.
//   - Waiting: the row couldn't be written yet, for example because it was locked or its parent row was missing. The
//     mark stays in Keys.Waiting until isRequeueDue.
//   - Stranded: the mark is in no set that this worker reads, as happens when a paused mapping is removed. It is
//     requeued immediately.
func (s *Session) requeueMarks(ctx context.Context, page *ledger.Page) error {
	if page.HasStranded {
		s.job.Log.Info("bringing back marks that were put aside for a table that no mapping has")
		if err := s.job.Ledger.RequeueStranded(ctx); err != nil {
			return err
		}
	}

	resumed, err := s.breaker.beginPass(ctx, page.Control)
	if err != nil {
		return err
	}
	var heldSets []string
	for _, table := range page.HeldTables {
		if !s.breaker.paused[table] {
			heldSets = append(heldSets, s.job.Keys.Held(table))
		}
	}
	if page.HasStranded || resumed || len(heldSets) > 0 {
		s.passIsDue = true
	}

	if !page.HasWaiting {
		s.hasBusyMarks = false // the marks of locked rows are among the waiting ones
	}
	if err := s.requeueWaiting(ctx, page); err != nil {
		return err
	}
	return s.job.Ledger.RequeueMarks(ctx, heldSets...)
}

// requeueDuringBacklog requeues waiting marks in the middle of a pass, which may never end while its batches are full.
// next is the batch that was read ahead, if any.
func (s *Session) requeueDuringBacklog(ctx context.Context, next *pendingBatch) error {
	if next == nil || !next.isFull {
		return nil
	}
	return s.requeueWaiting(ctx, &next.Page)
}

// requeueWaiting returns the waiting marks to the dirty set if they are due.
func (s *Session) requeueWaiting(ctx context.Context, page *ledger.Page) error {
	if !page.HasWaiting || !s.isRequeueDue() {
		return nil
	}
	s.requeuedAt = time.Now()
	s.waitingMarks = 0
	s.passIsDue = true
	return s.job.Ledger.RequeueMarks(ctx, s.job.Keys.Waiting)
}

func (s *Session) isRequeueDue() bool {
	return time.Since(s.requeuedAt) >= retry.RequeueDelay(s.waitingMarks)
}
