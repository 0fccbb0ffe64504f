package sink

import "time"

// turns yields a single-writer database to other writers. SQLite has no wait queue: blocked writers sleep and poll,
// so they would rarely hit the gap between two back-to-back transactions.
type turns struct {
	commits     int64     // the last result of dialect.DB.CountOtherCommits
	sharesUntil time.Time // until then, the database counts as contended
	nextTurn    time.Time // the earliest start of the next transaction
}

// begin detects contention when a transaction acquires the write lock: the transaction had to wait, and the commit
// count has changed. Either sign alone could come from a busy host or from another connection in the pool.
func (t *turns) begin(waited time.Duration, commits int64, now time.Time) {
	const (
		shortestWait  = time.Millisecond
		sharingPeriod = 3 * time.Second
	)
	isSharing := now.Before(t.sharesUntil)
	othersCommitted := t.commits != 0 && commits != t.commits
	if othersCommitted && (waited >= shortestWait || isSharing) {
		t.sharesUntil = now.Add(sharingPeriod)
	}
	t.commits = commits
}

// end delays the next transaction, under contention, for as long as this one held the lock.
func (t *turns) end(took time.Duration, now time.Time) {
	const longestPause = 250 * time.Millisecond
	if now.Before(t.sharesUntil) {
		t.nextTurn = now.Add(min(took, longestPause))
	}
}
