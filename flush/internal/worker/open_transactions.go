package worker

import (
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
)

// openTransactions records when the worker first saw each transaction that is writing to a table. One that stays
// open may have inserted a parent row that the worker can't see yet.
type openTransactions map[string]time.Time

// updated returns the record for the transactions that are open now. Known ones keep their time.
func (t openTransactions) updated(ids []string) openTransactions {
	open := make(openTransactions)
	for _, id := range ids {
		firstSeen, known := t[id]
		if !known {
			firstSeen = time.Now()
		}
		open[id] = firstSeen
	}
	return open
}

// hasLongRunning reports whether a transaction has been open for most of the time that a row waits for its parent.
func (t openTransactions) hasLongRunning() bool {
	for _, firstSeen := range t {
		if time.Since(firstSeen) >= retry.ParentWait/2 {
			return true
		}
	}
	return false
}
