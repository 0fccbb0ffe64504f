package flush

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// newReceipt prepares the acknowledgement of a written batch. It sends nothing. Later changes of the
// session do not affect the result, because the next batch is written meanwhile.
func (s *Session) newReceipt(b *batch) *receipt {
	r := &receipt{
		Ack: ledger.NewAck(&b.Page), stats: Stats{Keys: len(b.Marks), Missing: len(b.skips)},
		pager: b.pager, takings: b.takings, broken: maps.Clone(s.broken),
	}
	s.noteWritten(r, b)
	s.noteParked(r, b)

	isDeferred := make(map[string]bool)
	for _, marks := range b.deferred {
		r.stats.Held += len(marks)
		for _, m := range marks {
			isDeferred[m.Key] = true
		}
	}
	for table, digests := range b.digests {
		b.digests[table] = slices.DeleteFunc(digests, func(d ledger.Digest) bool { return isDeferred[d.Key] })
	}
	r.Deferred, r.Digests = b.deferred, b.digests

	for _, t := range b.tails {
		if !t.hasMore && !isDeferred[t.mark.Key] {
			r.RemoveMark(t.mark)
		}
		if settled := s.lastSettledEntry(b, &t); settled != t.before || t.last == "" {
			r.MoveCursor(t.mark.Key, t.before, settled)
		}
	}
	for _, page := range b.pages {
		if isDeferred[page.mark.Key] {
			continue
		}
		if r.pages = append(r.pages, page); page.next == "" {
			r.RemoveMark(page.mark)
		}
	}
	return r
}

func (s *Session) noteWritten(r *receipt, b *batch) {
	for i := range b.written {
		row := &b.written[i]
		r.stats.countRow(row)
		switch {
		case row.taken != nil:
			continue
		case row.entry == "":
			r.RemoveMark(row.mark)
		case b.HasParked || s.parksLate: // the entry may have been parked before, and tried again
			r.UnparkEntry(row.mark.Key, row.entry)
		}
		if row.route.isPaged() {
			r.pagedItems = append(r.pagedItems, row.item)
		}
	}
	for _, m := range b.skips {
		r.RemoveMark(m)
	}
	for _, route := range s.engine.routes {
		for _, key := range b.marksToTake[route] {
			r.RemoveMark(key.Mark)
		}
	}
}

func (s *Session) noteParked(r *receipt, b *batch) {
	isParkedAgain := make(map[string]bool)
	for i, p := range slices.Concat(b.parks, b.reports) {
		if i < len(b.parks) && p.Kind != ledger.TakenEntry && s.breaker.paused[p.Table] { // in the middle of the batch
			b.deferMark(s.engine.keys.Held(p.Table), p.mark)
			continue
		}
		r.Park(p.mark, p.Cause)
		if r.parks, isParkedAgain[p.Entry] = true, true; p.item != nil {
			r.pagedItems = append(r.pagedItems, p.item)
		}
		if p.Reason != reasonWaits { // the pause is logged
			s.engine.log.Warn("key parked", "key", p.name(), "column", p.Column, "reason", p.Reason)
		}
	}
	for _, request := range b.requests {
		if id := strconv.FormatInt(request.ID, 10); !isParkedAgain[id] {
			r.UnparkEntry(request.Key, id)
		}
	}
}

// lastSettledEntry returns the ID up to which all entries of a stream are written or parked.
func (s *Session) lastSettledEntry(b *batch, t *tail) string {
	if s.breaker.paused[t.table] {
		return t.before
	}
	if first, waits := b.waiting[t.mark.Key]; waits {
		return rows.IDBefore(first)
	}
	return t.last
}

// ackBatch tells Redis about a written batch, and counts it. nil means no batch.
func (s *Session) ackBatch(ctx context.Context, r *receipt) error {
	err := s.sendAck(ctx, r)
	s.recordAck(r, err)
	return err
}

// sendAck is the part of ackBatch that may run in another goroutine than the session's.
func (s *Session) sendAck(ctx context.Context, r *receipt) error {
	if r == nil {
		return nil
	}
	counts, err := s.engine.acknowledge(ctx, s.Epoch(), &r.Ack)
	r.stats.Add(Stats{Parked: counts.Parked, Changed: counts.Changed})
	if err != nil {
		return err
	}
	if r.pager.advance(r.pages, r.pagedItems); s.taker == nil {
		return nil
	}
	return s.taker.ackTakings(ctx, r)
}

func (e *Engine) acknowledge(ctx context.Context, epoch int64, ack *ledger.Ack) (ledger.AckCounts, error) {
	counts, err := e.ledger.Acknowledge(ctx, epoch, ack)
	if errors.As(err, new(*ledger.EpochError)) {
		err = fmt.Errorf("%w: %w", sqlfence.ErrFenced, err)
	}
	return counts, err
}

// recordAck notes the outcome of sendAck.
func (s *Session) recordAck(r *receipt, err error) {
	switch {
	case r == nil:
	case err != nil:
		s.parksLate = s.parksLate || r.parks
		if len(r.Digests) > 0 {
			s.unanswered = append(s.unanswered, &receipt{Ack: r.Ack, stats: r.stats, parks: r.parks, pager: r.pager})
		}
	default:
		s.total.Add(r.stats)
		s.engine.self.recordBatch(r.stats)
		if traceWrote := s.engine.cfg.Trace.Wrote; traceWrote != nil {
			traceWrote(r.stats)
		}
	}
}

// repeatAcks repeats the receipts with digests that Redis has not answered. Their requests may still
// arrive. If a key were written again before that, under the same version, it would get the digest of the
// older value.
func (s *Session) repeatAcks(ctx context.Context) error {
	receipts := s.unanswered
	s.unanswered = nil
	var errs []error
	for _, r := range receipts {
		errs = append(errs, s.ackBatch(ctx, r))
	}
	return errors.Join(errs...)
}
