package flush

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// newReceipt prepares the acknowledgement of a written batch. It sends nothing. Later changes of the
// session do not affect the result, because the next batch is written meanwhile.
func (s *Session) newReceipt(b *batch) *receipt {
	r := &receipt{Ack: ledger.NewAck(&b.Page), stats: Stats{Keys: len(b.Marks), Missing: len(b.skips)}}
	for i := range b.written {
		row := &b.written[i]
		r.stats.countRow(row)
		switch {
		case row.entry == "":
			r.RemoveMark(row.mark)
		case b.HasParked || s.parksLate: // the entry may have been parked before, and tried again
			r.UnparkEntry(row.mark.Key, row.entry)
		}
	}
	for _, m := range b.skips {
		r.RemoveMark(m)
	}
	for _, p := range b.parks {
		if s.breaker.paused[p.Table] { // in the middle of the batch
			b.deferMark(s.engine.keys.Held(p.Table), p.mark)
			continue
		}
		r.Park(p.mark, p.Cause)
		r.parks = true
		s.engine.log.Warn("key parked", "key", p.name(), "column", p.Column, "reason", p.Reason)
	}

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
	return r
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
	counts, err := s.engine.ledger.Acknowledge(ctx, s.Epoch(), &r.Ack)
	r.stats.Add(Stats{Parked: counts.Parked, Changed: counts.Changed})
	if _, fenced := errors.AsType[*ledger.EpochError](err); fenced {
		return fmt.Errorf("%w: %w", sqlfence.ErrFenced, err)
	}
	return err
}

// recordAck notes the outcome of sendAck.
func (s *Session) recordAck(r *receipt, err error) {
	switch {
	case r == nil:
	case err != nil:
		s.parksLate = s.parksLate || r.parks
		if len(r.Digests) > 0 {
			s.unanswered = append(s.unanswered, r)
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
