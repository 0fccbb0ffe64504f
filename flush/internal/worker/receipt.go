package worker

import (
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A receipt is what Redis must still be told about a written batch.
type receipt struct {
	ledger.Ack
	stats Stats
	parks bool

	unwritten []ledger.Parked // see findUnwritten

	pager                                     *batch.Pager
	pages                                     []batch.KeyPage
	tails                                     []batch.Tail
	writtenItems, parkedItems, forgottenItems []*rows.Item // of pages

	taken  take.TakenBatch
	broken map[string]bool // see Session
}

// settleMarks adds to a receipt what becomes of the marks whose keys have no row, several rows, or rows that wait.
func (s *Session) settleMarks(pending *pendingBatch, r *receipt) {
	b := pending.Batch
	r.pager, r.forgottenItems, r.taken, r.broken = b.Pager, b.Forgotten, pending.taken, maps.Clone(s.broken)
	r.Commit, r.unwritten = s.tracker.LastCommit(), s.findUnwritten(b)
	for _, m := range b.Skips {
		r.RemoveMark(m)
	}
	for _, taken := range s.job.Routes {
		for _, key := range b.MarksToTake[taken] {
			r.RemoveMark(key.Mark)
		}
	}
	for _, key := range r.taken.Mended {
		r.UnparkEntry(key, "")
	}
	s.noteParked(r, b)
	s.noteWaiting(r, b, b.DeferredKeys())
	isDeferred := b.DeferredKeys()
	for _, marks := range b.Deferred {
		r.stats.Held += len(marks)
	}
	for table, digests := range b.Digests {
		b.Digests[table] = slices.DeleteFunc(digests, func(d ledger.Digest) bool { return isDeferred[d.Key] })
	}
	r.Deferred, r.Digests = b.Deferred, b.Digests

	for _, t := range b.Tails {
		_, waits := b.Waiting[t.Mark.Key]
		if !t.HasMore && !isDeferred[t.Mark.Key] && !waits && !t.IsAhead() {
			r.RemoveMark(t.Mark)
		}
		if settled := s.lastSettledEntry(b, &t); !t.IsAhead() && (settled != t.Before || t.Last == "") {
			r.MoveCursor(t.Mark.Key, t.Before, settled)
		}
	}
	for _, page := range b.Pages {
		if page.Next == "" && !isDeferred[page.Mark.Key] {
			r.RemoveMark(page.Mark)
		}
	}
}

// noteWaiting puts the marks aside whose keys have rows that wait. A key with several pages is first read to its end, so
// that those rows do not hold up the others.
func (s *Session) noteWaiting(r *receipt, b *batch.Batch, isPaused map[string]bool) {
	s.hasBusyMarks = s.hasBusyMarks || b.HasBusyRows
	r.WaitingSince = b.DateWaitingMarks()
	var marks []ledger.Mark
	waitsInPages := make(map[string]bool)
	for _, page := range b.Pages {
		_, waits := b.Waiting[page.Mark.Key]
		page.Waits = page.Waits || waits
		waitsInPages[page.Mark.Key] = page.Waits
		if isPaused[page.Mark.Key] {
			delete(r.WaitingSince, page.Mark.Key)
			continue
		}
		r.pages = append(r.pages, page)
		if page.Waits && page.Next == "" {
			marks = append(marks, page.Mark)
		}
	}
	for _, t := range b.Tails {
		_, waits := b.Waiting[t.Mark.Key]
		waitsInPages[t.Mark.Key] = waits || t.IsAhead()
		if isPaused[t.Mark.Key] || s.breaker.paused[t.Route.Name] {
			delete(r.WaitingSince, t.Mark.Key)
			continue
		}
		r.tails = append(r.tails, t)
		if waitsInPages[t.Mark.Key] && !t.ReadsOn() {
			marks = append(marks, t.Mark)
		}
	}
	for i := 0; i < len(b.Marks) && len(b.Waiting) > 0; i++ {
		if _, waits := b.Waiting[b.Marks[i].Key]; waits && !waitsInPages[b.Marks[i].Key] {
			marks = append(marks, b.Marks[i])
		}
	}
	for _, m := range marks {
		b.DeferMark(s.job.Keys.Waiting, m)
	}
	s.deferred += len(b.Deferred[s.job.Keys.Waiting])
}

func (s *Session) noteParked(r *receipt, b *batch.Batch) {
	log := s.job.Log
	for i, p := range slices.Concat(b.Parks, r.taken.Reports) {
		if i < len(b.Parks) && s.breaker.paused[p.Table] { // in the middle of the batch
			b.DeferMark(s.job.Keys.Held(p.Table), p.Mark)
			continue
		}
		r.Park(p.Mark, p.Cause)
		r.parks = true
		if p.Item != nil {
			r.parkedItems = append(r.parkedItems, p.Item)
		}
		s.parkLog.add(log, &p)
	}
	for _, p := range r.taken.Parks {
		if !p.Waits { // the pause is logged
			s.parkLog.add(log, &p)
		}
	}
}

// lastSettledEntry returns the ID up to which all entries of a stream are written or parked.
func (s *Session) lastSettledEntry(b *batch.Batch, t *batch.Tail) string {
	if s.breaker.paused[t.Route.Name] {
		return t.Before
	}
	if first, waits := b.Waiting[t.Mark.Key]; waits {
		return rows.IDBefore(first)
	}
	return t.Last
}
