package worker

import (
	"context"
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
	took time.Duration
	err  error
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
	ctx = sink.WithTxOptions(ctx, sink.TxOptions{Limits: tx.limits, Step: checkpointUpdate})
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()

	err := s.sink.Write(ctx, s.txNumber, tx.changes)
	// The update itself records whether it was committed, so the tracker gets it even after an error.
	s.tracker.RecordStep(checkpointUpdate)

	result := txResult{transaction: tx, took: time.Since(began), err: err}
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
