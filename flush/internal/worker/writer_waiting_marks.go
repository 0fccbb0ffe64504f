package worker

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// moveWaitingMarks moves a Redis key's mark to the waiting set if one of its changes needs a retry.
//
// A large key is read over several batches, and one waiting change must not delay the rest of it. If a field on page 1
// of a three-page hash has a locked row, pages 2 and 3 are still written, and only then is the mark moved. The receipt
// therefore also records how far each paged key and stream was read.
func (w *writer) moveWaitingMarks(b *batch.Batch, rcpt *receipt) {
	if b.HasLockedRows {
		w.hasLockedMarks = true
	}

	alreadyMoved := b.MovedKeys() // mostly the keys of paused mappings, which record no progress
	rcpt.WaitingSince = b.AdvanceWaitTimes()

	w.advancePagedKeys(b, rcpt, alreadyMoved)
	w.advanceStreamTails(b, rcpt, alreadyMoved)
	w.moveWholeKeys(b)
	w.waitingMarks += len(b.MovedMarks[w.job.Keys.Waiting])
}

// advancePagedKeys records the progress of paged keys. After the last page, it moves the marks of those that need a retry.
func (w *writer) advancePagedKeys(b *batch.Batch, rcpt *receipt, alreadyMoved map[string]bool) {
	for _, page := range b.Pages {
		key := page.StartMark.Key
		if alreadyMoved[key] {
			w.rechecks.Forget(key) // part of the page may have been written
			delete(rcpt.WaitingSince, key)
			continue
		}
		if hasWaitingChanges(b, key) {
			page.Waits = true
			page.Round.LeaveSurplus() // the waiting change may be a delete
		}
		rcpt.pages = append(rcpt.pages, page)
		if page.Waits && page.IsComplete() {
			b.MoveMark(w.job.Keys.Waiting, page.StartMark)
		}
	}
}

// advanceStreamTails records the progress of streams. It moves the mark of one that needs a retry and can't be read on.
//
// For example, a batch reads entries 1 to 100, and entry 5 has to wait. The stored cursor stays before 5, but the next
// batch may still continue at 101.
func (w *writer) advanceStreamTails(b *batch.Batch, rcpt *receipt, alreadyMoved map[string]bool) {
	hasParked := make(map[string]bool)
	for _, parking := range b.Parks {
		hasParked[parking.Mark.Key] = true
	}

	for _, tail := range b.Tails {
		key := tail.Mark.Key
		if alreadyMoved[key] || w.pauser.paused[tail.Route.Name] {
			delete(rcpt.WaitingSince, key)
			continue
		}
		tail.HasParked = hasParked[key]
		rcpt.tails = append(rcpt.tails, tail)

		earlierEntryWaits := tail.IsAhead()
		needsRetry := hasWaitingChanges(b, key) || earlierEntryWaits
		if needsRetry && !tail.ContinuesRound() {
			b.MoveMark(w.job.Keys.Waiting, tail.Mark)
		}
	}
}

// moveWholeKeys moves the marks of the keys that have waiting changes and were read as one value.
func (w *writer) moveWholeKeys(b *batch.Batch) {
	if len(b.Waiting) == 0 {
		return
	}
	readInParts := make(map[string]bool)
	for _, page := range b.Pages {
		readInParts[page.StartMark.Key] = true
	}
	for _, tail := range b.Tails {
		readInParts[tail.Mark.Key] = true
	}
	for _, mark := range b.Marks {
		if hasWaitingChanges(b, mark.Key) && !readInParts[mark.Key] {
			b.MoveMark(w.job.Keys.Waiting, mark)
		}
	}
}
