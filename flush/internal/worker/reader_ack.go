package worker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// sendAck acknowledges a batch in Redis, and then tells the pager and the consumer that the batch is complete.
// It may run concurrently with the next batch's write.
func (rd *reader) sendAck(ctx context.Context, rcpt *receipt) error {
	if err := rd.job.Ledger.RecordUnwritten(ctx, rcpt.unwritten); err != nil {
		return err
	}
	counts, err := rd.job.Acknowledge(ctx, rd.epoch(), &rcpt.Ack)
	rcpt.stats.Add(Stats{Parked: counts.Parked, Changed: counts.Changed})
	if err != nil {
		return err
	}

	rcpt.pager.Advance(rcpt.pages, rcpt.writtenItems, rcpt.parkedItems)
	rcpt.pager.ForgetItems(rcpt.forgottenItems)
	rcpt.pager.AdvanceStreams(rcpt.tails)
	for _, page := range rcpt.pages {
		if page.IsComplete() {
			rd.rechecks.Finish(page.Round)
		}
	}

	if rd.consumer == nil {
		return nil
	}
	rcpt.stats.Parked += len(rcpt.taken.Parks)
	return rd.consumer.Ack(ctx, &rcpt.taken, rcpt.broken)
}

// forgetParked makes the reader treat a parked key or entry as new if it reappears in Redis.
func (rd *reader) forgetParked(parked *ledger.Parked) {
	rd.pager.ForgetItems([]*rows.Item{{Key: parked.Key, Name: parked.EntryName()}})
}
