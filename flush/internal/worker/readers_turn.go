package worker

import "time"

// On SQLite with a rollback journal, a commit keeps the application's readers out. Unless Run has a backlog, it
// therefore ends a pass after one batch, and leaves the file unlocked for a while.
const (
	readersTurnFactor = 9 // so that the file is unlocked nine tenths of the time

	// maxReadersTurn limits the lag after a commit that was only slow because it waited for a query.
	maxReadersTurn = 2 * time.Second
)

// A readersTurn is the pause that a session's transactions owe to readers.
type readersTurn struct {
	isPaced  bool          // Run can pause, whereas Pass must flush everything
	isNeeded bool          // the last transaction kept readers out
	locked   time.Duration // how long such transactions have taken since the last turn or backlog
}

// record adds a transaction of a batch.
func (t *readersTurn) record(b *pendingBatch, tx txResult) {
	t.isNeeded = tx.exclusiveFor > 0
	t.locked += tx.exclusiveFor
	if b.hasBacklog() {
		t.locked = 0
	}
}

// follows reports whether a turn begins after b, which is about to be written.
func (t *readersTurn) follows(b *pendingBatch) bool {
	if !t.isPaced || !t.isNeeded || len(b.Changes) == 0 || b.hasBacklog() {
		return false
	}
	// The dirty keys of a take mapping are only consumed by the next batch. They shouldn't wait for two turns.
	isFirstBatch := t.locked == 0
	return len(b.MarksToTake) == 0 || !isFirstBatch
}

// take returns the length of the turn, and resets it. Capped lists and TTLs rely on a pass in every interval.
func (t *readersTurn) take(interval time.Duration) time.Duration {
	turn := min(readersTurnFactor*t.locked, maxReadersTurn, interval)
	t.locked = 0
	return turn
}

// hasBacklog reports whether b had no room for all changes that were pending when it was read.
func (b *pendingBatch) hasBacklog() bool {
	return b.isFull || b.hasMoreMarks || b.Truncated || b.taken.HasBacklog
}
