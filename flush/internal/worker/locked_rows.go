package worker

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// A transaction of the flush fails at once if the application has locked something that it needs. The session then
// repeats it with more caution, or in parts, until only the busy rows are left. These wait in its batch.WaitList.
// A row starves if it stays busy for long. A mapping rests while its whole table seems locked.

// writeBusyRows writes groups of entries whose rows were busy before. A row that stays busy gets a transaction of its own.
func (s *Session) writeBusyRows(ctx context.Context, b *pendingBatch, groups [][]batch.Row) error {
	var starving [][]batch.Row
	var others []batch.Row
	areLinked := s.waiting.HasLinkedRows(time.Now())
	for _, group := range groups {
		if !areLinked && s.waiting.IsStarving(&group[0], time.Now()) {
			starving = append(starving, group)
		} else {
			others = append(others, group...)
		}
	}
	for began := time.Now(); len(starving) > 0 && time.Since(began) < time.Second; starving = starving[1:] {
		if !s.waiting.IsStarving(&starving[0][0], time.Now()) { // the last wait was in vain
			break
		}
		if err := s.writeRows(ctx, b, starving[0]); err != nil {
			return err
		}
	}
	return s.writeRows(ctx, b, slices.Concat(others, slices.Concat(starving...)))
}

// giveWay handles a transaction that has failed at a lock.
func (s *Session) giveWay(ctx context.Context, b *pendingBatch, rows []batch.Row, failed attempt) error {
	at := s.sink.AsTableError(failed.err)
	hasFailedSlowly := failed.took >= batch.SlowFailure && failed.limits.FirstWait == 0
	switch {
	case s.waiting.NoteConflict(rows, failed.limits.LockPolicy, failed.took, time.Now()): // true: repeat it with more caution
		return s.writeRows(ctx, b, rows)
	case len(rows) == 1 && !rows[0].IsForTable():
		return failed.err
	case len(rows) == 1:
		s.waiting.NoteBlocked(&rows[0], failed.limits.LockPolicy, failed.took, time.Now())
		return s.writeLater(ctx, b, &rows[0])
	case hasFailedSlowly && at != nil:
		// Halving would keep the other rows locked that long, again and again.
		return s.writeSingly(ctx, b, rows, at.Table)
	}
	return s.writeHalves(ctx, b, rows)
}

// writeSingly gives each row of one mapping a transaction of its own, unless the mapping rests.
func (s *Session) writeSingly(ctx context.Context, b *pendingBatch, rows []batch.Row, table string) error {
	for r, run := range batch.ByRoute(rows) {
		for len(run) > 0 {
			n := len(run)
			if r.Name == table && !s.waiting.IsResting(r, time.Now()) {
				n = 1
			}
			if err := s.writeRows(ctx, b, run[:n]); err != nil {
				return err
			}
			run = run[n:]
		}
	}
	return nil
}

// dependsOnBusyRow reports whether the database may have refused a row only because it has passed a change that waits. An
// entry without a key is rather parked and retried, because all later ones would have to wait behind it.
func (s *Session) dependsOnBusyRow(row *batch.Row, class dialect.Class, err error) bool {
	switch tables := s.sink.SQL; {
	case class == dialect.BadReference && (row.Route.IsCustom() || len(row.Route.Table.Key) > 0):
		return s.waiting.AwaitsReference(row, time.Now())
	case class == dialect.BadRow && tables != nil && tables.Tables.IsDuplicate(err, tables.Code):
		return s.waiting.AwaitsUniqueValue(row, time.Now())
	}
	return false
}

func (s *Session) writeLater(ctx context.Context, b *pendingBatch, row *batch.Row) error {
	if !s.postponeRow(b, row) {
		return nil
	}
	return s.writeRows(ctx, b, []batch.Row{*row})
}

// postponeRow leaves a row to a later batch. It reports whether a transaction has to park it for that.
func (s *Session) postponeRow(b *pendingBatch, row *batch.Row) (isParked bool) {
	switch t := row.Taken; {
	case t == nil: // a mirrored key stays in Redis, so only its mark has to wait
		b.DeferRow(row, s.waiting.IsBusy(row, time.Now()))
	case t.Retry != nil && t.Retry.IsBusy: // the database has it as such already
		t.Sum = nil
		s.waiting.NoteWaiting(row)
		again := *t.Retry
		s.planRetry(b, row, &again)
	default:
		row.AwaitRow()
		return true
	}
	return false
}

// planRetry has the consumer bring back a taken entry that waits for its row.
func (s *Session) planRetry(b *pendingBatch, row *batch.Row, again *batch.Retry) {
	now, r := time.Now(), row.Route
	if !again.AwaitsParent() {
		again.NotBefore = s.waiting.NextTry(row, now)
		isOrderedQueue := !r.NamesOneRow() && row.IsInSequence() && r.Mapper.Keys.IsFixed()
		again.HoldsUp = s.waiting.IsResting(r, now) || isOrderedQueue
	}
	b.taken.Retries = append(b.taken.Retries, again)
}

// hasBusyRows reports whether changes wait for rows that another transaction has locked.
func (s *Session) hasBusyRows() bool {
	return s.hasBusyMarks || (s.consumer != nil && s.consumer.HasBusyEntries())
}

// limitsFor returns the limits of a transaction.
func (s *Session) limitsFor(b *pendingBatch, rows []batch.Row) sink.Limits {
	limits := sink.Limits{LockPolicy: s.waiting.LockPolicyFor(rows, time.Now())}
	if !b.isUnsized {
		limits.Deadline = s.sizer.Deadline(rows)
	}
	return limits
}
