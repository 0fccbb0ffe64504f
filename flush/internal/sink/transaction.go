package sink

import (
	"context"
	"database/sql"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A transaction is one attempt to write some changes. They commit together with the job's progress, so that a crash can
// neither lose a consumed entry nor write it twice:
//
//  1. writeChanges records the consumed entries as processed, and writes to the application's tables.
//  2. recordProgress parks the entries that weren't written, and advances the checkpoint.
//  3. sqlfence checks that this worker still has the job's claim, and commits.
type transaction struct {
	writeRequest
	writer      *Writer
	db          *SQL
	requestedAt time.Time

	// These are set by run.
	tx            *sql.Tx
	beganAt       time.Time
	ranUntil      time.Time    // when its commit began
	blocksReaders bool         // its commit keeps all readers out
	version       int64        // the version of the rows that it writes
	skippedRowErr error        // a dialect.ErrSkipped to report after the commit
	failedRoute   *route.Route // the mapping whose write failed, if any
	waiting       waitingRows
}

// run is the body of the transaction, which sqlfence calls between BEGIN and its fencing check.
func (t *transaction) run(ctx context.Context, tx *sql.Tx) error {
	defer func() { t.ranUntil = time.Now() }()
	t.tx = tx
	t.waiting = make(waitingRows)
	t.beganAt = time.Now()
	if err := t.beginTurn(ctx); err != nil {
		return err
	}

	// The epoch is in the high bits, and the transaction's number in the low bits.
	t.version = t.writer.Claim.Epoch()<<epochShift | t.number
	if err := t.writeChanges(ctx); err != nil {
		if !t.mayCommitDespite(err) {
			return rolledBack{error: err}
		}
		t.skippedRowErr = err
	}
	return t.writer.recordProgress(ctx, tx, t.changes)
}

// beginTurn records how long BEGIN took, and whether other connections have committed. SQLite allows one writer at
// a time, so if these show that others want to write, the Writer leaves gaps between its transactions.
func (t *transaction) beginTurn(ctx context.Context) error {
	otherCommits, err := t.db.Tables.CountOtherCommits(ctx, t.tx)
	if err != nil {
		return err
	}
	waited := t.beganAt.Sub(t.requestedAt)
	t.writer.turns.begin(waited, otherCommits, t.beganAt)

	t.blocksReaders, err = t.db.Tables.CommitBlocksReaders(ctx, t.tx)
	return err
}

// mayCommitDespite reports whether err only means that a trigger or row policy skipped a row of a single dirty key.
// Committing the key's other rows is safe, because Redis still has its value and the write can be repeated. A consumed
// entry is parked as a whole, so it must not be committed in part.
func (t *transaction) mayCommitDespite(err error) bool {
	isSingleDirtyKey := len(t.changes) == 1 && !t.changes[0].IsConsumed()
	return isSingleDirtyKey && errors.Is(err, dialect.ErrSkipped)
}

// A rolledBack wraps the error of a statement that failed before the commit.
type rolledBack struct{ error }

func (e rolledBack) Unwrap() error { return e.error }

// writeChanges writes to the application's tables.
//
// While a transaction waits for a lock, it blocks the application from the rows that it already holds. Every step that
// may wait therefore comes first, while the transaction holds at most one of the application's rows.
func (t *transaction) writeChanges(ctx context.Context) error {
	limits := TxOptionsFrom(ctx).Limits

	// Fail now if a whole table is locked, before this transaction holds any rows.
	if !t.isFastPath {
		if err := t.reserveTables(ctx); err != nil {
			return err
		}
	}

	firstWriteMayWait, err := t.awaitFirstRow(ctx, limits.FirstLockTimeout)
	if err != nil {
		return err
	}
	if err := t.writer.markProcessed(ctx, t.tx, t.changes); err != nil {
		return t.writer.explainOwnTables(ctx, t.tx, err)
	}

	if firstWriteMayWait {
		return t.writeFirstThenRest(ctx, limits)
	}
	return t.writeWithoutWaiting(ctx, t.changes, limits)
}

// awaitFirstRow waits up to maxWait to lock the row of the first change. writeMayWait reports whether the waiting is
// left to the statement that writes the change:
//
//	custom mapping, or a row per JSON element   yes: its rows can't be locked in advance
//	the row is now locked                       no need
//	no row to lock, single-row write            yes
//	no row to lock, delete or set replacement   no: it could hold some rows while it waits for others
func (t *transaction) awaitFirstRow(ctx context.Context, maxWait time.Duration) (writeMayWait bool, err error) {
	if maxWait <= 0 || len(t.changes) == 0 {
		return false, nil
	}

	first := &t.changes[0]
	canLockInAdvance := !first.Route.IsCustom() && !first.Route.HasPath
	if !canLockInAdvance {
		return true, nil
	}

	tableRows := first.AppendCompared(nil) // AwaitRow locks the first of these that differs from its stored row
	acquiredLock, err := t.db.Tables.AwaitRow(ctx, t.tx, first.Route.Table, tableRows, maxWait)
	if err != nil {
		return false, t.db.TableError(first.Route.Name, err)
	}
	if acquiredLock {
		return false, nil
	}

	writesOneRow := !first.IsDelete && !first.Route.ReplacesSet
	return writesOneRow, nil
}

// writeFirstThenRest writes the first change with statements that may wait for a lock, and the rest without waiting.
func (t *transaction) writeFirstThenRest(ctx context.Context, limits Limits) error {
	// IsStarving means that locks have blocked this change repeatedly, which lets more of its statements wait.
	locking := dialect.Locking{MayWait: true, MaxWait: limits.FirstLockTimeout, IsStarving: limits.IsStarving}
	if err := t.apply(ctx, t.changes[:1], locking); err != nil {
		return err
	}
	if first := &t.changes[0]; first.Is(batch.Wait, batch.LockedRow) {
		// The first change wasn't written, and later changes to its row must not overtake it.
		return t.db.TableError(first.Route.Name, dialect.ErrBusy)
	}

	rest := t.changes[1:]
	if len(rest) == 0 {
		// Leave lock waits on for the commit. writeWithoutWaiting would turn them off, even with nothing to write.
		return nil
	}
	return t.writeWithoutWaiting(ctx, rest, limits)
}

var errTooSlow = errors.New("the transaction was aborted because it kept rows locked for too long")

// writeWithoutWaiting writes changes with lock waits turned off. It returns errTooSlow if that exceeds limits.Deadline
// for a reason other than a lock.
func (t *transaction) writeWithoutWaiting(ctx context.Context, changes []batch.Change, limits Limits) error {
	// SkipsBusy skips locked rows instead of failing on them.
	locking := dialect.Locking{SkipsBusy: limits.SkipsBusy, IsAlone: t.isFastPath}
	if limits.Deadline > 0 {
		locking.MaxTime = limits.Deadline

		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, limits.Deadline, errTooSlow)
		defer cancel()
	}

	err := t.apply(ctx, changes, locking)
	if err == nil {
		return nil
	}

	missedDeadline := errors.Is(context.Cause(ctx), errTooSlow)
	if missedDeadline && !t.db.IsBusy(err) {
		return errTooSlow
	}
	return err
}
