package worker

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/parents"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// Without the database to slow them down, the partial rounds of a busy key would occupy Redis all the time. Writing
// their pages therefore takes at least pacingFactor times as long as reading them, up to maxPacing.
const (
	pacingFactor = 2
	maxPacing    = 100 * time.Millisecond
)

// writeBatch writes the changes of a batch, and returns the receipt to acknowledge it with.
func (w *writer) writeBatch(ctx context.Context, b *pendingBatch) (*receipt, error) {
	earliestEnd := time.Now().Add(min(pacingFactor*b.PartialReadTime, maxPacing))
	if err := w.addDeletes(ctx, b); err != nil {
		return nil, err
	}
	if err := w.updatePauses(ctx, b); err != nil {
		return nil, err
	}
	if w.trace.Read != nil {
		w.trace.Read(len(b.Marks))
	}

	if b.taken.HasSynced {
		// The consumer has reloaded the waiting entries, and retries them before any newer ones.
		w.waiting.ForgetEntries(time.Now())
	}
	b.taken.Retries.ReadAt = time.Now()
	b.LimitDrops(w.dropsLeft)
	b.forParents = &parents.Batch{Batch: b.Batch, Retries: &b.taken.Retries}
	w.parents.SetRowProspects(ctx, b.forParents)
	if err := w.writeAllChanges(ctx, b); err != nil {
		return nil, err
	}

	rcpt, err := w.buildReceipt(ctx, b)
	if err != nil {
		return nil, err
	}
	w.parents.RecordReread(b.MovedMarks[w.job.Keys.Waiting])

	// The receipt doesn't refer to the results, so the next batch can reuse their memory.
	clear(b.Committed)
	w.spareResults = b.Committed
	b.Committed = nil

	if delay := time.Until(earliestEnd); delay > 0 {
		_ = backoff.Sleep(ctx, delay, nil) // if ctx is canceled, the acknowledgment reports it
	}
	return rcpt, nil
}

// updatePauses adopts the pauses in the control hash, and pauses the mappings that turned out to be faulty while b
// was read: those for which the consumer reported an error, and those with too many invalid values.
func (w *writer) updatePauses(ctx context.Context, b *pendingBatch) error {
	w.pauser.addPauses(b.Control)
	w.parkLimiter.loadProofs(b.Control)

	faults := b.taken.Faults
	for _, mapping := range slices.Sorted(maps.Keys(faults)) {
		if err := w.pauser.pauseTemporarily(ctx, mapping, faults[mapping].Error()); err != nil {
			return err
		}
	}
	return w.parkLimiter.limitInvalidValues(ctx, b.Batch)
}

// dropsLeft returns how many more updates no_row: drop may discard. The limit applies only until one of the mapping's
// updates matches a row, because a mapping with the wrong primary key would otherwise discard everything.
func (w *writer) dropsLeft(r *route.Route) int { return ParkAllowance - w.dropped[r] }

// writeAllChanges writes b.Changes. Those whose rows were locked before come last, so that they neither delay the
// others nor distort the timing from which the batch size and the retry quota are derived.
func (w *writer) writeAllChanges(ctx context.Context, b *pendingBatch) error {
	began := time.Now()
	// Only a quota of the previously rejected changes is retried. ChooseRetries makes the others wait longer.
	retries := w.waiting.ChooseRetries(b.Changes, began)
	unlocked, locked := w.waiting.SplitOffLocked(b.Changes)

	// This loop normally runs once. A batch exceeds normalSize only if it includes recovered staged batches.
	dirtyKeyChanges := len(b.Changes) - b.taken.Items
	normalSize := dirtyKeyChanges + b.Size
	for changes := range slices.Chunk(unlocked, normalSize) {
		if err := w.writeChanges(ctx, b, changes); err != nil {
			return err
		}
	}
	w.sizer.AdjustAfterBatch(b.Size, b.isFull, time.Since(began))
	w.waiting.AdjustQuota(b.Batch, retries, time.Since(began), time.Now())

	return w.writeLockedRows(ctx, b, locked)
}
