package sink

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// turns yields a single-writer database to other writers. SQLite has no wait queue: blocked writers sleep and poll,
// so they would rarely hit the gap between two back-to-back transactions.
type turns struct {
	otherCommits   int64     // the last result of dialect.DB.CountOtherCommits
	contendedUntil time.Time // until then, other writers are assumed to want the database
	nextTurn       time.Time // the earliest start of the next transaction
}

// await sleeps until the next transaction may start.
func (t *turns) await(ctx context.Context) error {
	pause := time.Until(t.nextTurn)
	if pause <= 0 {
		return nil
	}
	return backoff.Sleep(ctx, pause, nil)
}

// begin detects contention when a transaction acquires the write lock: the transaction had to wait, and the commit
// count has changed. Either sign alone could come from a busy host or from another connection in the pool.
func (t *turns) begin(waited time.Duration, otherCommits int64, now time.Time) {
	const (
		shortestWait  = time.Millisecond
		sharingPeriod = 3 * time.Second
	)

	// The previous count is 0 before the first transaction, and always on a database with concurrent writers.
	othersCommitted := t.otherCommits != 0 && otherCommits != t.otherCommits
	t.otherCommits = otherCommits
	if !othersCommitted {
		return
	}

	// Once contention has been detected, the commits alone prolong it.
	if waited >= shortestWait || t.isContended(now) {
		t.contendedUntil = now.Add(sharingPeriod)
	}
}

func (t *turns) isContended(now time.Time) bool { return now.Before(t.contendedUntil) }

// end delays the next transaction, under contention, for as long as this one held the lock.
func (t *turns) end(took time.Duration, now time.Time) {
	const longestPause = 250 * time.Millisecond
	if t.isContended(now) {
		t.nextTurn = now.Add(min(took, longestPause))
	}
}
