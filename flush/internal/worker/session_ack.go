package worker

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// ackBatch acknowledges a written batch in Redis, and records the result in the session.
func (s *Session) ackBatch(ctx context.Context, rcpt *receipt) error {
	err := s.reader.sendAck(ctx, rcpt)
	s.recordAck(rcpt, err)
	return err
}

// recordAck publishes the counters of an acknowledged batch, or remembers that the acknowledgment failed.
// ackErr is the result of sendAck.
func (s *Session) recordAck(rcpt *receipt, ackErr error) {
	if ackErr != nil {
		s.recordUnconfirmedAck(rcpt)
		return
	}
	s.total.Add(rcpt.stats)
	s.delaysOutcome = s.delaysOutcome || rcpt.delaysOutcome
	s.reporter.RecordBatch(rcpt.stats)
	if s.trace.Wrote != nil {
		s.trace.Wrote(rcpt.stats)
	}
}

// recordUnconfirmedAck remembers a failed acknowledgment, whose request may still reach Redis later.
func (s *Session) recordUnconfirmedAck(rcpt *receipt) {
	if rcpt.parksKeys {
		s.writer.expectLateParking()
	}
	if len(rcpt.Digests) > 0 {
		s.unconfirmed = append(s.unconfirmed, &receipt{
			Ack:       rcpt.Ack,
			stats:     rcpt.stats,
			parksKeys: rcpt.parksKeys,
			pager:     rcpt.pager,
		})
	}
}

// repeatAcks resends the unconfirmed acknowledgments that carry digests. Otherwise, a stale digest could be stored:
//
//  1. The worker writes player:7, and the acknowledgment times out, so the mark remains.
//  2. It writes a newer value of player:7 under the same version of the mark.
//  3. The first acknowledgment reaches Redis, and stores the digest of the older value.
func (s *Session) repeatAcks(ctx context.Context) error {
	receipts := s.unconfirmed
	s.unconfirmed = nil
	errs := lists.Map(receipts, func(rcpt *receipt) error { return s.ackBatch(ctx, rcpt) })
	return errors.Join(errs...)
}
