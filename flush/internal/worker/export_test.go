package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
)

// PassOnce runs a single pass. Unlike Pass, it doesn't scan first, or wait for locked and missing rows.
func (s *Session) PassOnce(ctx context.Context) (Stats, error) { return s.pass(ctx, ctx, untilIdle) }

// SkipEntryRetryDelay makes the next pass reload the waiting entries, which it then retries immediately.
func (s *Session) SkipEntryRetryDelay() {
	if s.consumer != nil {
		s.consumer.SynchronizeSoon()
	}
}

// DelayAfterPass returns how long Run would sleep after the last pass, if that succeeded.
func (s *Session) DelayAfterPass() time.Duration { return s.delayAfterPass(nil) }

// ReadersTurnAfter returns the pause after a transaction that kept readers out for the time locked. The transaction
// before it did that for the time previous.
func ReadersTurnAfter(previous, locked, interval time.Duration, hasBacklog bool) time.Duration {
	turn := readersTurn{last: previous}
	turn.record(&pendingBatch{Batch: &batch.Batch{}, isFull: hasBacklog}, txResult{exclusiveFor: locked})
	return turn.take(interval)
}

// AgeDrops makes the drops so far look old enough for the next ones to count as repeats.
func (s *Session) AgeDrops() {
	for _, m := range s.drops.mappings {
		for row, use := range m.history.dropped.rows {
			use.first, use.last = use.first.Add(-repeatDelay), use.last.Add(-repeatDelay)
			m.history.dropped.rows[row] = use
		}
		m.history.lastFound = m.history.lastFound.Add(-repeatDelay)
	}
}

// ReviewDrops returns what WatchDrops would report at the given time.
func (s *Session) ReviewDrops(now time.Time) []MissingRows { return s.drops.review(now) }
