package worker

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// deferWaitingMarks moves a Redis key's mark to the waiting set if one of its changes needs a retry.
//
// A large key is read over several batches, and one waiting change must not delay the rest of it. If a field on page 1
// of a three-page hash has a locked row, pages 2 and 3 are still written, and only then is the mark moved. The receipt
// therefore also records how far each paged key and stream was read.
func (s *Session) deferWaitingMarks(b *batch.Batch, rcpt *receipt) {
	if b.HasLockedRows {
		s.hasLockedMarks = true
	}

	alreadyDeferred := b.DeferredKeys() // mostly the keys of paused mappings, which record no progress
	rcpt.WaitingSince = b.AdvanceWaitTimes()

	s.advancePagedKeys(b, rcpt, alreadyDeferred)
	s.advanceStreamTails(b, rcpt, alreadyDeferred)
	s.deferWholeKeys(b)
	s.waitingMarks += len(b.DeferredMarks[s.job.Keys.Waiting])
}

// advancePagedKeys records the progress of paged keys. After the last page, it defers those that need a retry.
func (s *Session) advancePagedKeys(b *batch.Batch, rcpt *receipt, alreadyDeferred map[string]bool) {
	for _, page := range b.Pages {
		key := page.StartMark.Key
		if alreadyDeferred[key] {
			s.rechecks.Forget(key) // part of the page may have been written
			delete(rcpt.WaitingSince, key)
			continue
		}
		if hasWaitingChanges(b, key) {
			page.Waits = true
			page.Round.LeaveSurplus() // the waiting change may be a delete
		}
		rcpt.pages = append(rcpt.pages, page)
		if page.Waits && page.IsComplete() {
			b.DeferMark(s.job.Keys.Waiting, page.StartMark)
		}
	}
}

// advanceStreamTails records the progress of streams, and defers those that need a retry and can't be read further.
//
// For example, a batch reads entries 1 to 100, and entry 5 has to wait. The stored cursor stays before 5, but the next
// batch may still continue at 101.
func (s *Session) advanceStreamTails(b *batch.Batch, rcpt *receipt, alreadyDeferred map[string]bool) {
	hasParked := make(map[string]bool)
	for _, parking := range b.Parks {
		hasParked[parking.Mark.Key] = true
	}

	for _, tail := range b.Tails {
		key := tail.Mark.Key
		if alreadyDeferred[key] || s.pauser.paused[tail.Route.Name] {
			delete(rcpt.WaitingSince, key)
			continue
		}
		tail.HasParked = hasParked[key]
		rcpt.tails = append(rcpt.tails, tail)

		earlierEntryWaits := tail.IsAhead()
		needsRetry := hasWaitingChanges(b, key) || earlierEntryWaits
		if needsRetry && !tail.ContinuesRound() {
			b.DeferMark(s.job.Keys.Waiting, tail.Mark)
		}
	}
}

// deferWholeKeys defers the keys that have waiting changes and were read as one value.
func (s *Session) deferWholeKeys(b *batch.Batch) {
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
			b.DeferMark(s.job.Keys.Waiting, mark)
		}
	}
}
