package sink

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Classify says what an error of Write means for the changes of the batch.
func (s *SQL) Classify(err error) dialect.Class {
	switch {
	case errors.Is(err, errOwnTables):
		// A statement on one of Lockkeeper's own tables failed. No change is at fault, so none may be parked.
		return dialect.Transient
	case errors.Is(err, errFuncRefuses), errors.Is(err, errLacksRow):
		// The user's WriteFunc returned an error of its own, or an entry that updates several rows found only some
		// of them. The database reported neither, so there is no error code to classify.
		return dialect.BadRow
	}
	return s.Tables.Classify(err, s.ErrorCodeOf)
}

// IsBusy reports whether a statement failed on a lock held by another transaction.
func (s *SQL) IsBusy(err error) bool { return s.Tables.IsBusy(err, s.ErrorCodeOf) }

// YieldedToLock reports whether Write rolled back because the application holds a lock. That can also happen during the
// commit, which checks deferred foreign keys.
func (s *SQL) YieldedToLock(err error) bool {
	return !errors.Is(err, errOwnTables) && s.IsBusy(err)
}

// IsProxyFailure reports whether a proxy lost its server during Write, possibly because of one of the changes.
func (s *SQL) IsProxyFailure(err error) bool {
	return !errors.Is(err, errOwnTables) && s.Tables.IsProxyFailure(err)
}

// IsRefusedAtCommit reports whether a deferred constraint has refused the rows of Write.
func (s *SQL) IsRefusedAtCommit(err error) bool {
	class := s.Classify(err)
	if class != dialect.BadRow && class != dialect.BadReference {
		return false
	}

	// ErrSkipped means that a trigger or row policy skipped a row. Write may return it after a successful commit.
	if errors.Is(err, dialect.ErrSkipped) {
		return false
	}
	return !FailedBeforeCommit(err)
}

// IsTooSlow reports whether the statements of Write took too long, and it has written nothing.
func (s *SQL) IsTooSlow(err error) bool {
	// Slow writes can use up a transaction's time, and leave a later statement to report that.
	if errors.Is(err, errTooSlow) || s.Tables.IsTransactionTimeout(err, s.ErrorCodeOf) {
		return true
	}
	return FailedBeforeCommit(err) && s.Tables.IsTimeout(err, s.ErrorCodeOf)
}

// FailedBeforeCommit reports whether Write rolled back while it was writing the changes.
func FailedBeforeCommit(err error) bool { return errors.As(err, new(rolledBack)) }

// findHiddenCause returns an error to report instead of rejection, if r's write was too large for the server, if a
// trigger blocks all writes, or if the write omits a required column. r may be nil.
func (s *SQL) findHiddenCause(ctx context.Context, r *route.Route, changes []batch.Change, rejection error) error {
	if r == nil {
		return nil
	}
	if s.Tables.MayBeOversized(rejection) {
		return s.checkWriteSize(ctx, r, changes)
	}
	if err := s.Tables.CheckBlockingTrigger(ctx, s.DB, rejection); err != nil {
		return err
	}
	if r.Func != nil {
		return nil // the columns that it writes are unknown
	}
	if !r.IsCustom() {
		return s.Tables.CheckOmittedColumn(ctx, s.DB, r.Table, rejection)
	}

	statements, err := s.statementsOf(r)
	if err != nil {
		return err
	}
	return statements.CheckOmittedColumn(ctx, s.DB, rejection)
}

// checkWriteSize returns a BadRow error if the size of r's rows explains a lost connection.
func (s *SQL) checkWriteSize(ctx context.Context, r *route.Route, changes []batch.Change) error {
	sizeOf := dialect.EscapedSize
	if r.IsCustom() && r.Func == nil {
		statements, err := s.statementsOf(r)
		if err != nil {
			return err
		}
		sizeOf = statements.ArgumentSize
	}

	var total, largest int
	for _, row := range collectWrite(r, changes).Rows {
		size := sizeOf(row)
		total += size
		largest = max(largest, size)
	}
	if len(changes) > 1 {
		// One statement may have had all the rows. If not, the error only makes the worker split the batch.
		return s.Tables.CheckPacketSize(ctx, s.DB, total)
	}
	return s.Tables.CheckPacketSize(ctx, s.DB, largest)
}

// HasBadValue reports whether any of the named mapping's rows has a value that its column rejects.
func (s *SQL) HasBadValue(ctx context.Context, changes []batch.Change, mapping string) bool {
	var target *route.Route
	var tableRows [][]any
	for i := range changes {
		change := &changes[i]
		// Skip custom mappings, whose columns are unknown, and changes that were parked or dropped before the write.
		if change.Route.Name == mapping && !change.Route.IsCustom() && change.IsForTable() {
			target = change.Route
			tableRows = append(tableRows, sentRows(change)...)
		}
	}
	if target == nil {
		return false
	}

	// The database converts the values without writing them. One that can't do so reports no column.
	rejectingColumn, _ := s.Tables.FindRejectedColumn(ctx, s.DB, target.Table, tableRows, s.ErrorCodeOf)
	return rejectingColumn != ""
}

// FindBadValue returns the value for which the database refused a change, or nil if neither the column types nor the
// error reveal it.
func (s *SQL) FindBadValue(ctx context.Context, change *batch.Change, refusal error) *rows.BadValue {
	r := change.Route
	if r.IsCustom() || errors.Is(refusal, errLacksRow) {
		return nil
	}

	columnName, reason := s.Tables.Explain(ctx, s.DB, r.Table, sentRows(change), refusal, s.ErrorCodeOf)
	if reason == "" {
		return nil
	}
	return newBadValue(r, columnName, reason)
}

// newBadValue describes a rejected value. columnName is "" if the reason concerns no particular column.
func newBadValue(r *route.Route, columnName, reason string) *rows.BadValue {
	// The mapper numbers the primary key columns first, and then those in Table.Columns.
	primaryKeyWidth := len(r.Table.Key)
	for i := range r.Table.Columns {
		column := r.Mapper.Column(primaryKeyWidth + i)
		if column.Name == columnName {
			return column.Refuse(errors.New(reason))
		}
	}

	// The reason concerns a primary key column, or the row as a whole.
	return &rows.BadValue{Column: columnName, Reason: reason}
}

// sentRows returns the values that a change sends to the database: its rows, or only the primary key for a delete.
func sentRows(change *batch.Change) [][]any {
	if change.IsDelete {
		return [][]any{change.Cells}
	}
	return change.TableRows()
}
