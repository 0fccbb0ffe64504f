package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// recordOutcomes adds a batch's committed changes to its receipt, and records what they show about the mappings.
func (w *writer) recordOutcomes(ctx context.Context, b *pendingBatch, rcpt *receipt) error {
	w.recordFoundRows(ctx, b.Batch)
	for i := range b.Committed {
		if err := w.recordOutcome(ctx, b, &b.Committed[i], rcpt); err != nil {
			return err
		}
	}
	w.drops.record(ctx, b.Committed, time.Now())
	w.parkLimiter.recordProofs(ctx) // exempts the mappings that have written enough from the limit
	w.warnOfSimilarFields(b.SimilarFields)
	return nil
}

// recordOutcome turns a committed change's fate into its acknowledgment, counters and report. It also reports written and
// parked changes to the parkLimiter, which pauses a mapping that parks too many.
func (w *writer) recordOutcome(ctx context.Context, b *pendingBatch, change *batch.Change, rcpt *receipt) error {
	if change.Is(batch.Park, batch.MissingRow) && !change.IsConsumed() {
		// A dirty key isn't parked yet, and a later transaction of the batch may have found its mapping's first row.
		retry.Apply(change, retry.RowMissing, retry.Facts{HasFoundRow: change.Route.HasFoundRow.Load()})
	}
	rcpt.stats.countChange(change)

	switch change.Fate().Action {
	case batch.Write:
		w.parkLimiter.countWritten(change.Route.Name)
		w.warnOfUnits(change) // a timestamp near 1970 suggests the wrong time unit
		w.addFinishedChange(b, change, rcpt)
	case batch.Drop:
		w.addFinishedChange(b, change, rcpt)
	case batch.Wait:
		if change.Fate().Why == batch.MissingRow {
			w.parents.ExpectRow(ctx, b.forParents, change)
			b.delaysOutcome = true
		}
		// Batch.RecordCommitted has already kept a dirty key dirty.
		if change.IsConsumed() {
			w.recordStoredEntry(b, change)
		}
	case batch.Park:
		if change.IsConsumed() {
			return w.recordParkedEntry(ctx, b, change)
		}
		return w.parkKeyWithoutRow(ctx, b, change)
	}
	return nil
}

// addFinishedChange adds a change that needs no further attempt to the receipt.
func (w *writer) addFinishedChange(b *pendingBatch, change *batch.Change, rcpt *receipt) {
	if change.IsConsumed() {
		return // the consumer acknowledges it
	}
	if change.IsRepeated && !change.Is(batch.Drop, batch.MissingParent) {
		// An earlier batch has acknowledged this item. (If its parent row were gone, the pager would need to know.)
		return
	}

	key := change.Mark.Key
	if isWholeKey := change.Entry == ""; isWholeKey {
		// The rows of removed entries are deleted by separate changes. The mark must stay while one awaits a retry.
		hasWaitingDeletes := hasWaitingChanges(b.Batch, key) && change.Route.DeletesEntries
		if !hasWaitingDeletes {
			rcpt.RemoveMark(change.Mark)
		}
	} else if mayBeParked := b.HasParked || w.mayParkLate; mayBeParked {
		// An earlier attempt at this entry may have parked it.
		rcpt.UnparkEntry(key, change.Entry)
	}

	if change.Route.IsPaged {
		rcpt.addPagedItem(change)
	}
}

// parkKeyWithoutRow parks a dirty key whose update found no row.
func (w *writer) parkKeyWithoutRow(ctx context.Context, b *pendingBatch, change *batch.Change) error {
	parking := change.Parked()
	b.Parks = append(b.Parks, parking)
	if hasUnknownID(change) {
		return nil // other updates have found their rows, so the ID is at fault, not the mapping
	}
	return w.parkLimiter.countAndEnforce(ctx, &parking)
}

// recordParkedEntry handles a consumed entry that a transaction has parked. The entry counts toward pausing its
// mapping only if it is new evidence that the mapping is wrong.
func (w *writer) recordParkedEntry(ctx context.Context, b *pendingBatch, change *batch.Change) error {
	parking, isParked := w.recordStoredEntry(b, change)
	if !isParked || !parking.IsNew {
		return nil
	}

	hasNoMapping := change.Route == route.Unmapped
	if retry.RetriesWhileParked(change) || change.Fate().Why == batch.InDoubt || hasNoMapping || hasUnknownID(change) {
		return nil
	}
	return w.parkLimiter.countAndEnforce(ctx, &parking)
}

// recordStoredEntry schedules any retry of a consumed entry that a transaction has stored in lockkeeper_parked.
//
// That table also holds entries that merely wait, for example for a locked row. Those count as backlog, and
// isParked is false for them. Any other entry is added to the parked entries that operators see.
func (w *writer) recordStoredEntry(b *pendingBatch, change *batch.Change) (parking batch.Parking, isParked bool) {
	retries := &b.taken.Retries
	record, _ := change.ParkedEntry()
	reason := w.waiting.ScheduleParked(retries, change, &record, time.Now())
	if reason.IsBacklog() {
		return batch.Parking{}, false
	}

	// Parked deltas for the same row can be added up in one record.
	mergedIntoOtherRecord := record.ID != change.Taken.ID
	wasParked := retries.ReasonOf(change).IsParked()
	parking = batch.ParkingOf(&record)
	parking.IsNew = !mergedIntoOtherRecord && !wasParked
	b.taken.Parks = append(b.taken.Parks, parking)
	return parking, true
}
