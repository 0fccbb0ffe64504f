package worker

import (
	"context"
	"database/sql/driver"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
)

// A transaction describes what one database transaction should write.
type transaction struct {
	changes   []batch.Change
	limits    sink.Limits
	position  string // see pendingBatch.position
	isPartial bool   // the sizer has left further changes for later transactions
}

// A txResult describes a finished transaction.
type txResult struct {
	transaction
	took         time.Duration
	exclusiveFor time.Duration // how long it had the database to itself, if its commit kept readers out
	syncedFor    time.Duration // how much of that it waited for readers and the disk, which fewer rows wouldn't shorten
	err          error
}

// mayBeServerTimeout reports whether the transaction may have lost its connection because it had too many changes.
// That is all that lib/pq reports of PostgreSQL's transaction_timeout. A quick failure doesn't count, because the sizer
// keeps later transactions well below the duration of a timeout.
func (tx txResult) mayBeServerTimeout() bool {
	isUnexplained := errors.Is(tx.err, driver.ErrBadConn) && !sink.HasKnownCause(tx.err)
	return isUnexplained && tx.took >= time.Second && len(tx.changes) > 1
}

// limitsFor returns the limits of a transaction.
func (s *Session) limitsFor(b *pendingBatch, changes []batch.Change) sink.Limits {
	limits := sink.Limits{LockPolicy: s.waiting.LockPolicyFor(changes, time.Now())}
	if !b.ignoresSizer {
		limits.Deadline = s.sizer.Deadline(changes)
	}
	return limits
}

// runTransaction runs tx. Its timeout lets a standby take over if the database stops responding to this worker.
func (s *Session) runTransaction(ctx context.Context, tx transaction) txResult {
	began := time.Now()
	checkpointUpdate := s.tracker.NextStep(tx.position)
	result := txResult{transaction: tx}
	ctx = sink.WithTxOptions(ctx, sink.TxOptions{
		Limits: tx.limits,
		Step:   checkpointUpdate,
		OnExclusive: func(took, commitTook time.Duration) {
			result.exclusiveFor += took
			result.syncedFor += commitTook
		},
	})
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()

	result.err = s.sink.Write(ctx, s.txNumber, tx.changes)
	// The update itself records whether it was committed, so the tracker gets it even after an error.
	s.tracker.RecordStep(checkpointUpdate)

	result.took = time.Since(began)
	s.traceTransaction(result)
	s.traceCommit(result)
	return result
}

// runEmptyTransaction tests whether the database accepts a transaction without any changes.
func (s *Session) runEmptyTransaction(ctx context.Context) error {
	return s.runTransaction(ctx, transaction{}).err
}

func (s *Session) traceTransaction(tx txResult) {
	if s.trace.Transaction == nil {
		return
	}
	byMapping := make(map[string]Stats)
	for i := range tx.changes {
		change := &tx.changes[i]
		attempted := change.IsForTable() || change.LacksParent
		if !attempted || change.TableResult == batch.Parked {
			continue
		}
		stats := byMapping[change.Route.Name]
		stats.countChange(change)
		byMapping[change.Route.Name] = stats
	}
	s.trace.Transaction(TransactionTrace{Took: tx.took, Err: tx.err, Tables: byMapping})
}
