package worker

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// deferWaitingMarks moves the marks of keys with waiting changes to the waiting set, and records how far each
// paged key and stream was read. Those keys are deferred only after their last part, so that a waiting change
// doesn't delay the rest of its key.
func (s *Session) deferWaitingMarks(b *batch.Batch, rcpt *receipt) {
	if b.HasLockedRows {
		s.hasLockedMarks = true
	}

	// Some keys are already deferred, mostly because their mappings are paused. Neither their progress nor the time
	// since which they have waited is recorded.
	alreadyDeferred := b.DeferredKeys()
	rcpt.WaitingSince = b.AdvanceWaitTimes()

	s.recordPages(b, rcpt, alreadyDeferred)
	s.recordTails(b, rcpt, alreadyDeferred)
	s.deferWholeKeys(b)
	s.waitingMarks += len(b.DeferredMarks[s.job.Keys.Waiting])
}

// recordPages adds the progress of paged keys to the receipt. It defers a key that has waiting changes after its
// last page.
func (s *Session) recordPages(b *batch.Batch, rcpt *receipt, alreadyDeferred map[string]bool) {
	for _, page := range b.Pages {
		key := page.StartMark.Key
		if alreadyDeferred[key] {
			delete(rcpt.WaitingSince, key)
			continue
		}
		if hasWaitingChanges(b, key) {
			page.Waits = true
		}
		rcpt.pages = append(rcpt.pages, page)
		if page.Waits && page.IsComplete() {
			b.DeferMark(s.job.Keys.Waiting, page.StartMark)
		}
	}
}

// recordTails adds the progress of streams to the receipt. A stream is read past its waiting entries, in a round
// that can span several batches. If entries still wait when that round ends, the stream is deferred.
func (s *Session) recordTails(b *batch.Batch, rcpt *receipt, alreadyDeferred map[string]bool) {
	for _, tail := range b.Tails {
		key := tail.Mark.Key
		if alreadyDeferred[key] || s.pauser.paused[tail.Route.Name] {
			delete(rcpt.WaitingSince, key)
			continue
		}
		rcpt.tails = append(rcpt.tails, tail)
		waits := hasWaitingChanges(b, key) || tail.IsAhead()
		if waits && !tail.ContinuesRound() {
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
