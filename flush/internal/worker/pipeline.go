package worker

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// flushBatches is the main loop. While the database writes one batch, Redis acknowledges the previous batch and then
// reads the next one:
//
//	database:          write 1   write 2         write 3
//	Redis:     read 1  read 2    ack 1, read 3   ack 2, read 4
//
// The loop ends early once shouldStop returns true. A written batch is acknowledged even if another stage has failed.
func (s *Session) flushBatches(ctx, work context.Context, shouldStop func() bool) error {
	b, err := s.readAlone(work)
	if err != nil {
		return err
	}
	s.unparkRemoved(work, b)
	if err := s.requeueMarks(work, &b.Page); err != nil {
		return err
	}

	var unacked *receipt // the batch before b, or nil if it is already acknowledged
	for b != nil {
		// Consumed entries have already left their Redis keys, so they are written even during a shutdown.
		if ctx.Err() != nil && b.taken.Items == 0 {
			break
		}
		if b.isEmpty() && unacked != nil {
			// The read-ahead may have missed marks or found that a check is due. Read again with nothing in flight.
			if err := s.ackBatch(work, unacked); err != nil {
				return err
			}
			unacked = nil
			b, err = s.readAlone(work)
			if err != nil {
				return err
			}
			continue
		}
		if b.isEmpty() || b.stopErr != nil {
			if err := s.ackBatch(work, unacked); err != nil {
				return err
			}
			return b.stopErr
		}

		readNext := b.hasNext && !shouldStop()
		// Even with an error, unacked is now the receipt of the batch that was just written, or nil if the write failed.
		unacked, b, err = s.advancePipeline(ctx, work, unacked, b, readNext)
		if err != nil {
			return errors.Join(err, s.ackBatch(work, unacked))
		}
		if err := s.requeueDuringBacklog(work, b); err != nil {
			return errors.Join(err, s.ackBatch(work, unacked))
		}
	}
	return s.ackBatch(work, unacked)
}

// advancePipeline writes current. Meanwhile, another goroutine acknowledges previous, which may be nil, and then reads
// the next batch if readNext is set.
//
// If the write succeeds, its receipt is returned even when the other goroutine fails. next is nil if nothing was read.
func (s *Session) advancePipeline(ctx, work context.Context, previous *receipt, current *pendingBatch, readNext bool) (written *receipt, next *pendingBatch, err error) {
	size := s.sizer.BatchSize() // read here, because the write updates the sizer concurrently
	var ackErr, readErr error
	var background sync.WaitGroup
	background.Go(func() {
		ackErr = s.sendAck(work, previous)
		if ackErr != nil {
			return
		}
		if readNext && ctx.Err() == nil {
			next, readErr = s.readAhead(work, current.Keys(), size)
		}
	})
	written, writeErr := s.writeBatch(work, current)
	background.Wait()

	s.recordAck(previous, ackErr)
	return written, next, errors.Join(writeErr, ackErr, readErr)
}

// writeBatch writes the rows of a batch, and returns the receipt to acknowledge it with.
func (s *Session) writeBatch(ctx context.Context, b *pendingBatch) (*receipt, error) {
	if err := s.addDeletes(ctx, b); err != nil {
		return nil, err
	}
	if err := s.pauser.beginBatch(ctx, b.Batch, b.taken.Faults); err != nil {
		return nil, err
	}
	if s.trace.Read != nil {
		s.trace.Read(len(b.Marks))
	}
	if b.taken.HasSynced { // the consumer has reloaded the waiting entries, and retries them before any newer ones
		s.waiting.ForgetEntries()
	}
	// With no_row: drop, an update that matches no row is discarded. If none of a mapping's updates has ever matched,
	// it probably has the wrong primary key, so it may drop only a few values.
	dropsLeft := func(r *route.Route) int { return ParkAllowance - s.dropped[r] }
	b.LimitDrops(dropsLeft)

	if err := s.writeBatchRows(ctx, b); err != nil {
		return nil, err
	}
	if b.Truncated { // some values didn't fit into the batch
		s.passIsDue = true
	}
	return s.settleBatch(ctx, b)
}

// writeBatchRows writes all rows of a batch. Previously locked rows come last, so that they neither delay the others
// nor distort the timing from which the batch size and the retry quota are derived.
func (s *Session) writeBatchRows(ctx context.Context, b *pendingBatch) error {
	began := time.Now()
	retries := s.waiting.ChooseRetries(b.Changes, began) // rows that the database has rejected before
	others, locked := s.waiting.SplitOffLocked(b.Changes)
	// This is usually one chunk. Only recovered staged batches can hold more than b.Size consumed entries.
	markedRows := len(b.Changes) - b.taken.Items // the rows of dirty keys, as opposed to consumed entries
	for changes := range slices.Chunk(others, markedRows+b.Size) {
		if err := s.writeChanges(ctx, b, changes); err != nil {
			return err
		}
	}
	s.sizer.NoteBatch(b.Size, b.isFull, time.Since(began))
	s.waiting.NoteRetried(b.Batch, retries, time.Since(began), time.Now())
	return s.writeLockedRows(ctx, b, locked)
}
