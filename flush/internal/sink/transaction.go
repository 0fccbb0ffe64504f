package sink

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// A rolledBack wraps the error of a statement that failed before the commit.
type rolledBack struct{ error }

func (e rolledBack) Unwrap() error { return e.error }

// writeChanges writes to the application's tables. To avoid blocking the application, it runs every step that may wait for
// a lock before it holds more than one of the application's rows: it reserves the tables, waits for the first row and
// records the consumed entries as processed. Only then does it write the remaining rows.
func (w *Writer) writeChanges(ctx context.Context, tx *sql.Tx, changes []batch.Change, version int64, skipSavepoint bool) error {
	limits := TxOptionsFrom(ctx).Limits
	if !skipSavepoint {
		if err := w.SQL.reserveTables(ctx, tx, changes); err != nil {
			return err
		}
	}
	firstMayWait, err := w.awaitFirstRow(ctx, tx, changes, limits.FirstWait)
	if err != nil {
		return err
	}
	if err := w.claimTaken(ctx, tx, changes); err != nil {
		return w.explainOwnTables(ctx, tx, err)
	}
	if firstMayWait {
		if err := w.SQL.applyBatch(ctx, tx, changes[:1], version, dialect.Locking{MayWait: true, IsStarving: limits.IsStarving}); err != nil {
			return err
		}
		if changes[0].TableResult == batch.Waiting { // later entries for its row must not overtake it
			return w.SQL.TableError(changes[0].Route.Name, dialect.ErrBusy)
		}
		changes = changes[1:]
		if len(changes) == 0 { // another applyBatch would forbid lock waits, but the commit of this row may wait too
			return nil
		}
	}
	locking := dialect.Locking{SkipsBusy: limits.SkipsBusy, IsAlone: skipSavepoint}
	if limits.Deadline > 0 {
		locking.MaxTime = limits.Deadline
	}
	return w.applyWithTimeLimit(ctx, tx, changes, version, locking)
}

// awaitFirstRow waits up to maxWait to lock the first entry's row. If that row can't be locked in advance, it reports
// whether the statement that writes the entry may wait instead.
func (w *Writer) awaitFirstRow(ctx context.Context, tx *sql.Tx, changes []batch.Change, maxWait time.Duration) (writeMayWait bool, err error) {
	if maxWait <= 0 || len(changes) == 0 {
		return false, nil
	}
	first := &changes[0]
	canLockInAdvance := !first.Route.IsCustom() && !first.Route.HasPath
	if !canLockInAdvance {
		return true, nil
	}
	acquiredLock, err := w.SQL.Tables.AwaitRow(ctx, tx, first.Route.Table, first.AppendCompared(nil), maxWait)
	if err != nil {
		return false, w.SQL.TableError(first.Route.Name, err)
	}
	if acquiredLock {
		return false, nil
	}
	// There was no row to lock. A write of several rows must not wait, because it would hold some of them meanwhile.
	mayNeedSeveralRows := first.IsDelete || first.Route.ReplacesSet
	return !mayNeedSeveralRows, nil
}

var errTooSlow = errors.New("the transaction was aborted because it kept rows locked for too long")

// applyWithTimeLimit writes rows, and returns errTooSlow if that exceeds locking.MaxTime for a reason other than a lock.
func (w *Writer) applyWithTimeLimit(ctx context.Context, tx *sql.Tx, changes []batch.Change, version int64, locking dialect.Locking) error {
	if locking.MaxTime > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, locking.MaxTime, errTooSlow)
		defer cancel()
	}
	err := w.SQL.applyBatch(ctx, tx, changes, version, locking)
	if err == nil {
		return nil
	}
	if errors.Is(context.Cause(ctx), errTooSlow) && !w.SQL.Tables.IsBusy(err, w.SQL.Code) {
		return errTooSlow
	}
	return err
}
