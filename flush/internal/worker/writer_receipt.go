package worker

import (
	"context"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// buildReceipt builds the receipt for a written batch, without sending it.
func (w *writer) buildReceipt(ctx context.Context, b *pendingBatch) (*receipt, error) {
	rcpt := &receipt{
		Ack:       ledger.NewAck(&b.Page),
		stats:     Stats{Keys: len(b.Marks), Missing: len(b.Skips)},
		passIsDue: b.Truncated || b.hasMarkedTwins,
	}
	w.job.RecordFirstMarks(ctx, &b.Page)
	if err := w.recordOutcomes(ctx, b, rcpt); err != nil {
		return nil, err
	}

	rcpt.delaysOutcome = b.delaysOutcome
	rcpt.pager = b.Pager
	rcpt.forgottenItems = b.ItemsToForget
	rcpt.taken = b.taken
	rcpt.broken = maps.Clone(w.broken)
	rcpt.Commit = w.tracker.LastCommit()
	rcpt.unwritten = w.findUnwritten(b.Batch)

	w.addRemainingMarks(b.Batch, rcpt)
	return rcpt, nil
}

// addRemainingMarks handles the marks that don't correspond to exactly one written change: those of missing,
// parked, waiting and paged keys, and of streams.
func (w *writer) addRemainingMarks(b *batch.Batch, rcpt *receipt) {
	w.removeMarksWithoutRows(b, rcpt)
	rcpt.unparkConsumableKeys()
	w.addParkedKeys(b, rcpt)
	w.moveWaitingMarks(b, rcpt)
	rcpt.addMovedMarks(b) // must follow the two calls above, which can move more marks

	// A waiting key isn't fully written, so it keeps its mark and gets no digest.
	moved := b.MovedKeys()
	rcpt.addDigests(b, moved)
	w.addStreams(b, rcpt, moved)
	for _, page := range b.Pages {
		if page.IsComplete() && !moved[page.StartMark.Key] {
			rcpt.RemoveMark(page.StartMark)
		}
	}
}

// removeMarksWithoutRows removes the marks of missing keys whose rows are kept, of excepted keys, and of keys passed to
// the consumer.
func (w *writer) removeMarksWithoutRows(b *batch.Batch, rcpt *receipt) {
	for _, mark := range slices.Concat(b.Skips, b.Excepted) {
		rcpt.RemoveMark(mark)
	}
	for _, mapping := range w.job.Routes {
		for _, key := range b.MarksToTake[mapping] {
			rcpt.RemoveMark(key.Mark)
		}
	}
}

// addParkedKeys adds the batch's parked keys to the receipt, and logs them.
func (w *writer) addParkedKeys(b *batch.Batch, rcpt *receipt) {
	for _, parking := range b.Parks {
		if w.pauser.paused[parking.Table] { // the mapping was paused during this batch
			b.MoveMark(w.job.Keys.Held(parking.Table), parking.Mark)
			continue
		}
		if isDelete := parking.Item != nil && !parking.IsInRedis; isDelete {
			b.LeaveSurplus(parking.Mark.Key)
		}
		w.addParked(rcpt, &parking)
	}

	// The consumer reports the Redis keys that it can't consume.
	for _, parking := range rcpt.taken.Reports {
		w.addParked(rcpt, &parking)
	}

	// Consumed entries are already stored in lockkeeper_parked, so they only need to be logged. Those that wait
	// for a paused mapping are left out, because the pause itself was logged.
	for _, parking := range rcpt.taken.Parks {
		if !parking.Waits {
			w.parkLog.add(w.job, &parking)
		}
	}
}

func (w *writer) addParked(rcpt *receipt, parking *batch.Parking) {
	rcpt.Park(parking.Mark, parking.Cause)
	rcpt.parksKeys = true
	if parking.Item != nil {
		rcpt.parkedItems = append(rcpt.parkedItems, parking.Item)
	}
	w.parkLog.add(w.job, parking)
}

// addStreams advances the cursors of the batch's streams, and removes the marks of those that are fully written.
// A tail is the part of a stream that the batch has read: the entries after the ID Before, up to and including Last.
func (w *writer) addStreams(b *batch.Batch, rcpt *receipt, moved map[string]bool) {
	for _, tail := range b.Tails {
		if tail.IsAhead() { // an earlier entry is still waiting, and the cursor can't pass it
			continue
		}
		key := tail.Mark.Key
		isFullyWritten := !tail.HasMore && !moved[key] && !hasWaitingChanges(b, key)
		if isFullyWritten {
			rcpt.RemoveMark(tail.Mark)
		}

		cursor := w.lastFinishedEntry(b, &tail)
		streamIsGone := tail.Last == "" // moving its cursor to "" deletes the cursor
		if cursor != tail.Before || streamIsGone {
			rcpt.MoveCursor(key, tail.Before, cursor)
		}
	}
}

// lastFinishedEntry returns the ID up to which all entries of a stream are written or parked.
func (w *writer) lastFinishedEntry(b *batch.Batch, tail *batch.Tail) string {
	if w.pauser.paused[tail.Route.Name] {
		return tail.Before
	}
	if firstWaitingID, waits := b.Waiting[tail.Mark.Key]; waits {
		return rows.IDBefore(firstWaitingID)
	}
	return tail.Last
}

func hasWaitingChanges(b *batch.Batch, key string) bool {
	_, waits := b.Waiting[key]
	return waits
}

// findUnwritten returns the batch's parked keys whose values are lost. Of the parked keys that have left Redis
// (b.Vanished), it leaves out those that the application marked as deleted.
func (w *writer) findUnwritten(b *batch.Batch) []ledger.Parked {
	if len(b.Vanished) == 0 {
		return nil
	}

	markedAsChanged := make(map[string]bool)
	for _, mark := range b.Skips { // missing keys whose rows are kept
		markedAsChanged[mark.Key] = !mark.IsDelete()
	}
	for _, marks := range b.MarksToTake { // keys of take mappings
		for _, mark := range marks {
			markedAsChanged[mark.Key] = !mark.IsDelete()
		}
	}

	return lists.Filter(b.Vanished, func(parked ledger.Parked) bool {
		return markedAsChanged[parked.Key] && rowsOutliveKey(w.job.Routes, parked.Key)
	})
}
