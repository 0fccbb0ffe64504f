package worker

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A receipt holds everything needed to acknowledge a written batch. It is a snapshot, because the session writes the
// next batch while the receipt is being sent.
type receipt struct {
	ledger.Ack
	stats     Stats
	parksKeys bool            // Ack parks at least one key or entry
	unwritten []ledger.Parked // parked keys that vanished from Redis, to be reported as lost

	// Progress within large keys and streams, applied to pager once Redis has confirmed Ack.
	pager          *batch.Pager
	pages          []batch.KeyProgress
	tails          []batch.Tail
	writtenItems   []*rows.Item
	parkedItems    []*rows.Item
	forgottenItems []*rows.Item

	// The consumer's part of the acknowledgment.
	taken  take.TakenBatch
	broken map[string]bool // mappings whose tables rejected all rows in this pass
}

// settleMarks completes a receipt after its rows are settled. It handles the marks that don't correspond to exactly
// one written row: those of missing, parked, waiting and paged keys, and of streams.
func (s *Session) settleMarks(pending *pendingBatch, r *receipt) {
	b := pending.Batch
	r.pager = b.Pager
	r.forgottenItems = b.Forgotten
	r.taken = pending.taken
	r.broken = maps.Clone(s.broken)
	r.Commit = s.tracker.LastCommit()
	r.unwritten = s.findUnwritten(b)

	s.removeMarksWithoutRows(b, r)
	for _, key := range r.taken.Resolved { // parked Redis keys that can now be consumed
		const wholeKey = ""
		r.UnparkEntry(key, wholeKey)
	}
	s.settleParked(b, r)
	s.deferWaitingMarks(b, r)

	r.Deferred = b.Deferred
	for _, marks := range b.Deferred {
		r.stats.Held += len(marks)
	}

	// A deferred key isn't fully written, so it keeps its mark and gets no digest.
	deferred := b.DeferredKeys()
	for mapping, digests := range b.Digests {
		b.Digests[mapping] = slices.DeleteFunc(digests, func(d ledger.Digest) bool { return deferred[d.Key] })
	}
	r.Digests = b.Digests
	s.settleStreams(b, r, deferred)
	for _, page := range b.Pages {
		if page.IsComplete() && !deferred[page.StartMark.Key] {
			r.RemoveMark(page.StartMark)
		}
	}
}

// removeMarksWithoutRows removes the marks of missing keys whose rows are kept, and of keys passed to the consumer.
func (s *Session) removeMarksWithoutRows(b *batch.Batch, r *receipt) {
	for _, mark := range b.Skips {
		r.RemoveMark(mark)
	}
	for _, mapping := range s.job.Routes {
		for _, key := range b.MarksToTake[mapping] {
			r.RemoveMark(key.Mark)
		}
	}
}

// settleParked adds the batch's parked keys to the receipt, and logs them.
func (s *Session) settleParked(b *batch.Batch, r *receipt) {
	for _, p := range b.Parks {
		if s.pauser.paused[p.Table] { // the mapping was paused during this batch
			b.DeferMark(s.job.Keys.Held(p.Table), p.Mark)
			continue
		}
		s.addParked(r, &p)
	}
	for _, p := range r.taken.Reports { // Redis keys that can't be consumed
		s.addParked(r, &p)
	}
	for _, p := range r.taken.Parks { // entries that a transaction has already stored in lockkeeper_parked
		if !p.Waits { // otherwise its mapping is paused, which is already logged
			s.parkLog.add(s.job.Log, &p)
		}
	}
}

func (s *Session) addParked(r *receipt, p *batch.Parking) {
	r.Park(p.Mark, p.Cause)
	r.parksKeys = true
	if p.Item != nil {
		r.parkedItems = append(r.parkedItems, p.Item)
	}
	s.parkLog.add(s.job.Log, p)
}

// settleStreams advances the cursors of the batch's streams, and removes the marks of those that are fully written.
// A tail is the part of a stream that the batch has read: the entries after the ID Before, up to and including Last.
func (s *Session) settleStreams(b *batch.Batch, r *receipt, deferred map[string]bool) {
	for _, tail := range b.Tails {
		if tail.IsAhead() { // an earlier entry is still waiting, and the cursor can't pass it
			continue
		}
		key := tail.Mark.Key
		if !tail.HasMore && !deferred[key] && !hasWaitingRows(b, key) {
			r.RemoveMark(tail.Mark)
		}
		cursor := s.lastSettledEntry(b, &tail)
		streamIsGone := tail.Last == ""
		if cursor != tail.Before || streamIsGone {
			r.MoveCursor(key, tail.Before, cursor)
		}
	}
}

// lastSettledEntry returns the ID up to which all entries of a stream are written or parked.
func (s *Session) lastSettledEntry(b *batch.Batch, t *batch.Tail) string {
	if s.pauser.paused[t.Route.Name] {
		return t.Before
	}
	if first, waits := b.Waiting[t.Mark.Key]; waits {
		return rows.IDBefore(first)
	}
	return t.Last
}

func hasWaitingRows(b *batch.Batch, key string) bool {
	_, waits := b.Waiting[key]
	return waits
}
