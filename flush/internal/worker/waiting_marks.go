package worker

import (
	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// deferWaitingMarks moves the marks of keys with waiting rows to the waiting set, and records how far each paged key
// and stream was read. Those keys are deferred only after their last part, so that a waiting row doesn't delay the
// rest of its key.
func (s *Session) deferWaitingMarks(b *batch.Batch, r *receipt) {
	if b.HasLockedRows {
		s.hasLockedMarks = true
	}
	alreadyDeferred := b.DeferredKeys() // mostly because their mappings are paused
	r.WaitingSince = b.AdvanceWaitTimes()

	s.recordPages(b, r, alreadyDeferred)
	s.recordTails(b, r, alreadyDeferred)
	s.deferWholeKeys(b)
	s.waitingMarks += len(b.Deferred[s.job.Keys.Waiting])
}

// recordPages adds the progress of paged keys to the receipt. It defers a key that has waiting rows after its last page.
func (s *Session) recordPages(b *batch.Batch, r *receipt, alreadyDeferred map[string]bool) {
	for _, page := range b.Pages {
		key := page.StartMark.Key
		if alreadyDeferred[key] {
			delete(r.WaitingSince, key)
			continue
		}
		if hasWaitingRows(b, key) {
			page.Waits = true
		}
		r.pages = append(r.pages, page)
		if page.Waits && page.IsComplete() {
			b.DeferMark(s.job.Keys.Waiting, page.StartMark)
		}
	}
}

// recordTails adds the progress of streams to the receipt. It defers a stream whose round ends with waiting entries.
func (s *Session) recordTails(b *batch.Batch, r *receipt, alreadyDeferred map[string]bool) {
	for _, tail := range b.Tails {
		key := tail.Mark.Key
		if alreadyDeferred[key] || s.pauser.paused[tail.Route.Name] {
			delete(r.WaitingSince, key)
			continue
		}
		r.tails = append(r.tails, tail)
		waits := hasWaitingRows(b, key) || tail.IsAhead()
		if waits && !tail.ContinuesRound() {
			b.DeferMark(s.job.Keys.Waiting, tail.Mark)
		}
	}
}

// deferWholeKeys defers the keys that have waiting rows and were read as one value.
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
		if hasWaitingRows(b, mark.Key) && !readInParts[mark.Key] {
			b.DeferMark(s.job.Keys.Waiting, mark)
		}
	}
}
