package worker

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/flush/internal/sink"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A failure is a transaction that has failed. Its handlers look for the changes at fault, report to package retry what
// happened to those, and return the parts to write next. They write no change themselves.
//
// They examine Results, which the transaction has sent to the database, and pass on Changes, which it hasn't touched.
type failure struct {
	txResult
	writer *writer
	batch  *pendingBatch
}

// errNeedsAllRows means that a deferred constraint rejected some rows, but may accept them together with the rest.
var errNeedsAllRows = errors.New("a deferred constraint rejected part of a batch")

// handle returns the parts to write next, or the transaction's error if no remedy applies.
func (f *failure) handle(ctx context.Context) ([]part, error) {
	w := f.writer
	if errors.Is(f.err, sqlfence.ErrFenced) || ctx.Err() != nil {
		return nil, f.err
	}

	timedOut := f.took >= job.WriteTimeout
	if f.mayBeServerTimeout() {
		// A timeout recurs when the changes are retried, and a failover doesn't.
		timedOut = timedOut || w.suspectsTimeout
		w.suspectsTimeout = true
	}
	if timedOut {
		// The database may be down, or may have committed, so the transaction isn't repeated here.
		w.sizer.AdjustAfterTimeout(f.Changes, f.took)
		return nil, f.err
	}

	if errors.Is(f.err, sink.ErrFuncMayHideTimeout) {
		// The sink can't repeat the write itself, because a slow function needs a new WriteTimeout.
		w.job.Log.Warn("a write was rolled back", "error", f.err)
		return f.repeat(), nil
	}

	if db := w.sink.SQL; db != nil {
		switch {
		case db.YieldedToLock(f.err):
			return f.handleLockConflict(ctx)
		case db.IsTooSlow(f.err) && len(f.Changes) > 1:
			// Unlike the timeout above, this one is known to have written nothing, so a retry is safe.
			w.sizer.AdjustAfterTimeout(f.Changes, f.took)
			return halves(f.Changes), nil
		case db.IsRefusedAtCommit(f.err):
			// For example, two rows that swap their unique values are only valid together.
			w.waiting.RecordRejectedCommit(f.Results, time.Now())
			if f.isPartial {
				return nil, errNeedsAllRows
			}
		case db.IsProxyFailure(f.err):
			return f.handleProxyFailure(ctx)
		}
	}
	return f.handleRejection(ctx)
}

// handleLockConflict repeats the transaction if an escalated lock policy may help (retry/locks.go). Otherwise it splits
// the changes until it has isolated one with a locked row, which then waits outside of any transaction.
func (f *failure) handleLockConflict(ctx context.Context) ([]part, error) {
	w := f.writer
	conflict := retry.Conflict{Policy: f.limits.LockPolicy, Took: f.took}
	if tryAgain := w.waiting.Escalate(f.Changes, conflict, time.Now()); tryAgain {
		return f.repeat(), nil
	}

	if len(f.Changes) == 1 {
		if !f.Results[0].IsForTable() {
			return nil, f.err // the change wasn't sent to its table, so the lock isn't on its row
		}
		w.waiting.RecordLocked(&f.Changes[0], conflict, time.Now())
		return f.settleOnly(ctx, retry.RowBlocked, retry.Facts{})
	}

	tableErr := w.sink.AsTableError(f.err)
	if tableErr == nil || !conflict.IsSlow() {
		return halves(f.Changes), nil
	}

	// The transaction took long to fail, and kept its other rows locked meanwhile. A bisection would repeat that at
	// every step.
	var parts []part
	for r, changes := range batch.ByRoute(f.Changes) {
		parts = append(parts, part{changes: changes, isSingly: r.Name == tableErr.Table})
	}
	return parts, nil
}

// handleProxyFailure repeats a write once the database is reachable again. A change is only at fault if it keeps
// causing the failure, as by crashing its server process. A dirty key gets its further attempts in later batches.
func (f *failure) handleProxyFailure(ctx context.Context) ([]part, error) {
	if err := f.writer.runEmptyTransaction(ctx); err != nil {
		return nil, f.err
	}
	if len(f.Changes) == 1 && f.Changes[0].IsConsumed() && f.batch.proxyRetries < retry.MaxAttempts {
		f.batch.proxyRetries++
		return f.repeat(), nil
	}
	return f.isolateRejected(ctx, dialect.Unclear)
}

// settle decides the fate of a change that is at fault, and reports whether it needs another transaction.
func (f *failure) settle(
	ctx context.Context, change *batch.Change, event retry.Event, facts retry.Facts,
) (needsTx bool, err error) {
	w, b := f.writer, f.batch
	needsTx = w.waiting.Settle(b.Batch, &b.taken.Retries, change, event, facts, time.Now())
	if change.IsConsumed() || change.Fate().Action != batch.Park {
		return needsTx, nil
	}

	// The batch's acknowledgment parks a dirty key. Too many of those pause its mapping.
	parking := change.Parked()
	b.Parks = append(b.Parks, parking)
	return false, w.parkLimiter.countAndEnforce(ctx, &parking)
}

// settleOnly settles a change that has failed in a transaction of its own.
func (f *failure) settleOnly(ctx context.Context, event retry.Event, facts retry.Facts) ([]part, error) {
	needsTx, err := f.settle(ctx, &f.Changes[0], event, facts)
	if !needsTx {
		return nil, err
	}
	return f.repeat(), nil
}

func (f *failure) repeat() []part { return []part{{changes: f.Changes}} }

// halves is one step of a bisection.
func halves(changes []batch.Change) []part {
	middle := len(changes) / 2
	return []part{{changes: changes[:middle]}, {changes: changes[middle:]}}
}
