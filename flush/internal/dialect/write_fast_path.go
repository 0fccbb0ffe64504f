package dialect

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
)

// Looking rows up before writing them costs a query, so the writer first tries a plain INSERT, upsert or UPDATE. If
// that fails or misses a row, it rolls back to a savepoint and takes the slow path, lookUpAndWrite.
//
// A batch tends to resemble the previous one, so the plan keeps three hints between batches:
//
//	Hint            Set when                                         Effect
//	fastPathWorked  a fast path wrote the last batch                 the savepoint may be skipped
//	lastBatchMixed  a plain UPDATE or INSERT would have missed rows  see shouldTryUpdate and shouldTryInsert
//	upsertFailed    an upsert failed or skipped rows                 this plan never tries one again

// A fastPath writes rows with distinct keys without looking them up. It reports whether the database's response
// proves that each row was written exactly once.
type fastPath func(ctx context.Context, rows [][]any) (done bool, err error)

// tryFastPath writes either all rows or none. If it returns false and no error, it has set the savepoint, which the
// slow path needs for its own retries.
func (w *writer) tryFastPath(ctx context.Context, rows [][]any) (done bool, err error) {
	write, hasFastPath := w.chooseFastPath(rows)

	// The flag stays cleared unless this attempt succeeds.
	workedLastTime := w.plan.fastPathWorked.Swap(false)

	switch {
	case !hasFastPath:
		_, err = w.tx.ExecContext(ctx, setSavepoint)
		return false, err
	case workedLastTime && w.alone:
		// A failure is unlikely, and the transaction that it would repeat writes only this table.
		done, err = w.writeWithoutSavepoint(ctx, write, rows)
	default:
		done, err = w.writeWithSavepoint(ctx, write, rows)
	}
	if done {
		w.plan.fastPathWorked.Store(true)
	}
	return done, err
}

// writeWithSavepoint runs a fast path, and undoes it unless it wrote every row.
func (w *writer) writeWithSavepoint(ctx context.Context, write fastPath, rows [][]any) (done bool, err error) {
	if _, err := w.tx.ExecContext(ctx, setSavepoint); err != nil {
		return false, err
	}

	done, err = write(ctx, rows)
	if err == nil && done {
		return true, nil
	}
	return false, w.rollBackAttempt(ctx, err)
}

// The savepoint ends with the transaction. Releasing it would cost a round trip.
const (
	setSavepoint        = "SAVEPOINT lockkeeper_apply"
	rollbackToSavepoint = "ROLLBACK TO " + setSavepoint
)

// rollBackAttempt rolls back to the savepoint, and returns nil if the caller may then try the write another way.
// failure is the attempt's error, if it had one.
func (w *writer) rollBackAttempt(ctx context.Context, failure error) error {
	if w.isUnretryable(failure) {
		return failure
	}
	if _, err := w.tx.ExecContext(ctx, rollbackToSavepoint); err != nil {
		if failure != nil {
			return failure // it aborted the transaction, so the rollback error is only a symptom
		}
		return err
	}
	return nil
}

// isUnretryable reports whether retrying within this transaction would fail in the same way.
func (w *writer) isUnretryable(failure error) bool {
	code := sqlerr.Code(failure)
	if code == "" {
		return false
	}
	class := w.plan.server.classify(failure, code)
	// A transient error, such as a deadlock, can only be retried in a new transaction.
	return class == Transient || class == BadSchema
}

// writeWithoutSavepoint saves a round trip. In exchange, a failed fast path can only be undone by repeating the
// whole transaction.
func (w *writer) writeWithoutSavepoint(ctx context.Context, write fastPath, rows [][]any) (done bool, err error) {
	done, err = write(ctx, rows)
	if err == nil && done {
		return true, nil
	}
	if err != nil && (w.isUnretryable(err) || ctx.Err() != nil) {
		return false, err
	}

	// Assume that a mix of new and existing rows caused the failure, so that the next attempt allows for both.
	w.plan.lastBatchMixed.Store(true)
	return false, ErrRepeat
}

// chooseFastPath returns the fast path that is safe for the table and likely to succeed, if there is one.
func (w *writer) chooseFastPath(rows [][]any) (write fastPath, ok bool) {
	p := w.plan
	switch {
	case p.needsLookup: // no fast path is safe, for example because a key column is ambiguous
		return nil, false
	case p.table.onlyInserts():
		return w.tryInsert, p.shouldTryInsert()
	case p.shouldTryUpsert(rows):
		return w.tryUpsert, true
	default:
		return w.tryUpdate, p.shouldTryUpdate()
	}
}

// shouldTryInsert reports whether to insert blindly, that is, without first leaving out the rows that already exist.
func (p *plan) shouldTryInsert() bool {
	// If the last batch had existing rows, this one probably does too, and some databases can't skip them.
	likelyToFail := p.server.facts().cannotSkipConflicts && p.lastBatchMixed.Load()
	return p.canInsertBlindly && !likelyToFail
}

func (p *plan) shouldTryUpsert(rows [][]any) bool {
	mayInsert := p.table.Write != Update && p.canInsertBlindly
	if !mayInsert || p.upsertFailed.Load() {
		return false
	}

	// An upsert sends one value for both cases, so it can't fill in an absent value for a new row and also leave the
	// column of an existing row unchanged.
	return !p.hasAbsent(rows)
}

func (p *plan) shouldTryUpdate() bool {
	// If a plain UPDATE would have missed rows of the last batch, it will probably miss some of this one.
	return !p.lastBatchMixed.Load()
}

// tryInsert inserts the missing rows. On a database with facts.cannotSkipConflicts, it fails if any row exists.
func (w *writer) tryInsert(ctx context.Context, rows [][]any) (bool, error) {
	_, err := w.insertRows(ctx, rows, skipOnConflict)
	return err == nil, err
}

// tryUpsert upserts the rows. It fails if a value would be invalid in a new row, such as a negative delta, even
// when the row exists.
func (w *writer) tryUpsert(ctx context.Context, rows [][]any) (bool, error) {
	count, err := w.upsertKeepingIDs(ctx, rows)
	if err != nil {
		w.plan.upsertFailed.Store(true)
		return false, err
	}
	// If only changed rows count as affected, a different count doesn't indicate a skipped row.
	done := count == int64(len(rows)) || w.plan.server.facts().countsOnlyChanges
	w.plan.upsertFailed.Store(!done)
	return done, nil
}

// tryUpdate updates the rows. The unique index allows one row per key, so all rows existed if the number of affected
// rows equals the number of keys.
func (w *writer) tryUpdate(ctx context.Context, rows [][]any) (bool, error) {
	count, err := w.updateRows(ctx, w.plan, rows)
	if err != nil {
		return false, err
	}
	return count.affected == int64(len(rows)), nil
}
