package worker

import "time"

// On SQLite with a rollback journal, a commit keeps the application's readers out. Unless Run has a backlog, it
// therefore ends a pass after one batch, and leaves the file unlocked for a while.
const (
	readersTurnFactor = 9 // so that the file is unlocked nine tenths of the time

	// maxReadersCycle limits a transaction plus the turn after it. With change capture, capped lists and TTLs rely on
	// a lag of under a second.
	maxReadersCycle = 700 * time.Millisecond
)

// A readersTurn is the pause that a session's transactions owe to readers.
type readersTurn struct {
	isNeeded bool          // the last transaction kept readers out
	last     time.Duration // how long the last transaction did that
	locked   time.Duration // the usual duration of such transactions, summed since the last turn or backlog
}

// record adds a transaction of a batch.
func (t *readersTurn) record(b *pendingBatch, tx txResult) {
	t.isNeeded = tx.exclusiveFor > 0

	// A single slow commit has probably waited for a query, which says nothing about the next one.
	t.locked += min(tx.exclusiveFor, t.last)
	t.last = tx.exclusiveFor
	if b.hasBacklog() {
		t.locked = 0
	}
}

// beginsAfter reports whether a turn begins after b, which is about to be written.
func (t *readersTurn) beginsAfter(b *pendingBatch) bool {
	if !t.isNeeded || len(b.Changes) == 0 || b.hasBacklog() {
		return false
	}
	// The dirty keys of a take mapping are only consumed by the next batch. They shouldn't wait for two turns.
	isFirstBatch := t.locked == 0
	return len(b.MarksToTake) == 0 || !isFirstBatch
}

// take returns the length of the turn, and resets it. Capped lists and TTLs rely on a pass in every interval.
func (t *readersTurn) take(interval time.Duration) time.Duration {
	turn := min(readersTurnFactor*t.locked, maxReadersCycle-t.last, interval)
	t.locked = 0
	return max(0, turn)
}
