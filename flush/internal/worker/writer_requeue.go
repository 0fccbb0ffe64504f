package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// requeueMarks returns waiting marks to the dirty set, where the next pass finds them. There are three kinds:
//
//   - Held: the mapping was paused. The mark stays in that mapping's Keys.Held set until the pause ends.
//   - Waiting: a change couldn't be written yet, for example because of a locked row or a missing parent. The
//     mark stays in Keys.Waiting until isRequeueDue.
//   - Stranded: the mark is in no set that this worker reads, as happens when a paused mapping is removed. It is
//     requeued immediately.
//
// It reports whether it has left work for another pass.
func (w *writer) requeueMarks(ctx context.Context, page *ledger.Page) (passIsDue bool, err error) {
	if page.HasStranded {
		w.job.Log.Info("requeuing dirty keys that were held for a removed mapping")
		if err := w.job.Ledger.RequeueStranded(ctx); err != nil {
			return false, err
		}
	}

	w.pauser.reloadPauses(page.Control)
	resumed, err := w.pauser.resumeDue(ctx, page.Control)
	if err != nil {
		return false, err
	}
	heldSets := w.heldSetsToRequeue(page)

	if !page.HasWaiting {
		w.hasLockedMarks = false // the marks of locked rows are among the waiting ones
	}
	requeued, err := w.requeueWaiting(ctx, page)
	if err != nil {
		return false, err
	}
	passIsDue = page.HasStranded || resumed || len(heldSets) > 0 || requeued
	return passIsDue, w.job.Ledger.RequeueMarks(ctx, heldSets...)
}

// heldSetsToRequeue returns the Redis keys of the sets that still hold marks although their pause has ended.
func (w *writer) heldSetsToRequeue(page *ledger.Page) []string {
	var sets []string
	for _, mapping := range page.HeldMappings {
		if !w.pauser.paused[mapping] {
			sets = append(sets, w.job.Keys.Held(mapping))
		}
	}
	return sets
}

// requeueDuringBacklog requeues waiting marks in the middle of a pass. They are normally requeued when a pass starts,
// but under constant load a pass lasts for seconds. next is the batch that was read ahead, or nil.
func (w *writer) requeueDuringBacklog(ctx context.Context, next *pendingBatch) (requeued bool, err error) {
	if next == nil || !next.isFull {
		return false, nil
	}
	return w.requeueWaiting(ctx, &next.Page)
}

// requeueWaiting returns the waiting marks to the dirty set if they are due.
func (w *writer) requeueWaiting(ctx context.Context, page *ledger.Page) (requeued bool, err error) {
	if !page.HasWaiting || !w.isRequeueDue() {
		return false, nil
	}
	w.requeuedAt = time.Now()
	w.waitingMarks = 0
	return true, w.job.Ledger.RequeueMarks(ctx, w.job.Keys.Waiting)
}

func (w *writer) isRequeueDue() bool {
	return time.Since(w.requeuedAt) >= retry.RequeueDelay(w.waitingMarks)
}
