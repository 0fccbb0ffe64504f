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
	*batch.Attempt
	limits    sink.Limits
	position  string // see pendingBatch.position
	isPartial bool   // the sizer has left further changes for later transactions
}

// A txResult describes a finished transaction.
type txResult struct {
	transaction
	took         time.Duration
	exclusiveFor time.Duration  // how long it had the database to itself, if its commit kept readers out
	syncedFor    time.Duration  // how much of that its commit waited for readers and the disk
	discarded    map[string]int // the unmapped fields of its consumed entries, by mapping
	err          error
}

// mayBeServerTimeout reports whether the transaction may have lost its connection because it had too many changes.
// That is all that lib/pq reports of PostgreSQL's transaction_timeout. A quick failure doesn't count, because the sizer
// keeps later transactions well below the duration of a timeout.
func (tx txResult) mayBeServerTimeout() bool {
	isUnexplained := errors.Is(tx.err, driver.ErrBadConn) && !sink.HasKnownCause(tx.err)
	return isUnexplained && tx.took >= time.Second && len(tx.Changes) > 1
}

// limitsFor returns the limits of a transaction.
func (w *writer) limitsFor(b *pendingBatch, changes []batch.Change) sink.Limits {
	limits := sink.Limits{LockPolicy: w.waiting.LockPolicyFor(changes, time.Now())}
	if !b.ignoresSizer {
		limits.Deadline = w.sizer.Deadline(changes)
	}
	return limits
}

// runTransaction runs tx. Its timeout lets a standby take over if the database stops responding to this worker.
func (w *writer) runTransaction(ctx context.Context, tx transaction) txResult {
	began := time.Now()
	checkpointUpdate := w.tracker.NextStep(tx.position)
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

	result.err = w.sink.Write(ctx, w.txNumber, tx.Attempt)
	// The update itself records whether it was committed, so the tracker gets it even after an error.
	w.tracker.RecordStep(checkpointUpdate)

	result.took = time.Since(began)
	if result.err == nil {
		tx.Commit()
		result.discarded = w.discards.Sample(tx.Results, w.job.Log)
	}
	w.traceTransaction(result)
	w.traceCommit(result)
	return result
}

// runEmptyTransaction tests whether the database accepts a transaction without any changes.
func (w *writer) runEmptyTransaction(ctx context.Context) error {
	return w.runTransaction(ctx, transaction{Attempt: &batch.Attempt{}}).err
}

func (w *writer) traceTransaction(tx txResult) {
	if w.trace.Transaction == nil {
		return
	}
	byMapping := make(map[string]Stats)
	for i := range tx.Results {
		change := &tx.Results[i]
		attempted := change.IsForTable() || change.Is(batch.Drop, batch.MissingParent)
		if !attempted || change.Fate().Action == batch.Park {
			continue
		}
		stats := byMapping[change.Route.Name]
		stats.countChange(change)
		byMapping[change.Route.Name] = stats
	}
	w.trace.Transaction(TransactionTrace{Took: tx.took, Err: tx.err, Tables: byMapping, Discarded: tx.discarded})
}

// traceCommit reports the outcome of a transaction to Trace.Committed.
func (w *writer) traceCommit(tx txResult) {
	if w.trace.Committed == nil || sink.FailedBeforeCommit(tx.err) {
		return
	}
	if tx.err != nil {
		w.commits.recordDoubt(tx.Results)
		return
	}
	if changes := w.commits.selectNew(tx.Results); len(changes) > 0 {
		w.trace.Committed(changes)
	}
}
