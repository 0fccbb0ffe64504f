package dialect

import "context"

// A shortcut writes rows with distinct keys without looking them up.
type shortcut func(ctx context.Context, rows [][]any) (isDone bool, err error)

// tryShortcut writes all rows or none. In the latter case, it leaves a savepoint. While shortcuts succeed, it saves the
// round trip for that if the caller can repeat the whole transaction.
func (w *writer) tryShortcut(ctx context.Context, rows [][]any) (isDone bool, err error) {
	write := w.chooseShortcut(rows)
	isRisked := w.plan.wasShort.Swap(false) && w.mayRepeat && write != nil
	if !isRisked {
		if _, err := w.tx.ExecContext(ctx, setSavepoint); err != nil || write == nil {
			return false, err
		}
	}
	isDone, err = write(ctx, rows)
	switch {
	case isDone && err == nil:
		w.plan.wasShort.Store(true)
		return true, nil
	case !isRisked:
		return false, w.undoAttempt(ctx, err)
	case err != nil && (w.isFinal(err) || ctx.Err() != nil):
		return false, err
	}
	w.plan.wasMixed.Store(true) // the repetition need not try again
	return false, ErrRepeat
}

// chooseShortcut returns the shortcut that is safe for the table and likely to succeed, or nil.
func (w *writer) chooseShortcut(rows [][]any) shortcut {
	p := w.plan
	switch {
	case p.needsLookup:
	case p.table.onlyInserts():
		if p.mayProposeRows && !(p.server.facts().cannotLeaveRows && p.wasMixed.Load()) {
			return w.tryInsert
		}
	case p.table.Write != Update && p.mayProposeRows && !p.upsertFailed.Load() && !p.hasAbsent(rows):
		return w.tryUpsert
	case !p.wasMixed.Load():
		return w.tryUpdate
	}
	return nil
}

// tryInsert fails if a row exists, and the database can't leave it alone.
func (w *writer) tryInsert(ctx context.Context, rows [][]any) (bool, error) {
	_, err := w.insertRows(ctx, rows, leaveRow)
	return true, err
}

// tryUpsert fails if the table refuses a change as a new row, such as a negative delta, even if the row exists.
func (w *writer) tryUpsert(ctx context.Context, rows [][]any) (bool, error) {
	count, err := w.upsertKeepingIDs(ctx, rows)
	isDone := err == nil && (count == int64(len(rows)) || w.plan.server.facts().countsOnlyChanges)
	w.plan.upsertFailed.Store(!isDone)
	return isDone, err
}

// tryUpdate relies on the unique index: no key counts twice, so none is missing if the count is right.
func (w *writer) tryUpdate(ctx context.Context, rows [][]any) (bool, error) {
	count, _, err := w.updateRows(ctx, w.plan, rows)
	return count == int64(len(rows)), err
}
