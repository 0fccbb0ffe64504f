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
//   - Waiting: a change couldn't be written yet, for example because of a locked row or a missing parent. The
//     mark stays in Keys.Waiting until isRequeueDue.
//   - Stranded: the mark is in no set that this worker reads, as happens when a paused mapping is removed. It is
//     requeued immediately.
func (s *Session) requeueMarks(ctx context.Context, page *ledger.Page) error {
	if page.HasStranded {
		s.job.Log.Info("requeuing dirty keys that were held for a removed mapping")
		if err := s.job.Ledger.RequeueStranded(ctx); err != nil {
			return err
		}
	}

	s.pauser.reloadPauses(page.Control)
	resumed, err := s.pauser.resumeDue(ctx, page.Control)
	if err != nil {
		return err
	}
	heldSets := s.heldSetsToRequeue(page)
	if page.HasStranded || resumed || len(heldSets) > 0 {
		s.passIsDue = true
	}

	if !page.HasWaiting {
		s.hasLockedMarks = false // the marks of locked rows are among the waiting ones
	}
	if err := s.requeueWaiting(ctx, page); err != nil {
		return err
	}
	return s.job.Ledger.RequeueMarks(ctx, heldSets...)
}

// heldSetsToRequeue returns the Redis keys of the sets that still hold marks although their pause has ended.
func (s *Session) heldSetsToRequeue(page *ledger.Page) []string {
	var sets []string
	for _, mapping := range page.HeldMappings {
		if !s.pauser.paused[mapping] {
			sets = append(sets, s.job.Keys.Held(mapping))
		}
	}
	return sets
}

// requeueDuringBacklog requeues waiting marks in the middle of a pass. They are normally requeued when a pass starts,
// but under constant load a pass lasts for seconds. next is the batch that was read ahead, or nil.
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
