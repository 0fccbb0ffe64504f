package sink

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Classify says what an error of Write means for the rows of the batch.
func (s *SQL) Classify(err error) dialect.Class {
	switch {
	case errors.Is(err, errOwnTables): // no row is at fault, so none must be parked
		return dialect.Transient
	case errors.Is(err, errFuncRefuses), errors.Is(err, errLacksRow):
		return dialect.BadRow
	}
	return s.Tables.Classify(err, s.Code)
}

// IsBusy reports whether a statement failed on a lock held by another transaction.
func (s *SQL) IsBusy(err error) bool { return s.Tables.IsBusy(err, s.Code) }

// YieldedToLock reports whether Write rolled back because the application holds a lock. That can also happen during the
// commit, which checks deferred foreign keys.
func (s *SQL) YieldedToLock(err error) bool { return !errors.Is(err, errOwnTables) && s.IsBusy(err) }

// IsRefusedAtCommit reports whether a deferred constraint has refused the rows of Write.
func (s *SQL) IsRefusedAtCommit(err error) bool {
	class := s.Classify(err)
	if class != dialect.BadRow && class != dialect.BadReference {
		return false
	}
	// Write wraps the errors of its row statements in rolledBack. The exception is ErrSkipped (a trigger or row policy
	// skipped a row), which it may return after a successful commit.
	failedBeforeCommit := errors.As(err, new(rolledBack)) || errors.Is(err, dialect.ErrSkipped)
	return !failedBeforeCommit
}

// IsTooSlow reports whether the statements of Write took too long, and it has written nothing.
func (s *SQL) IsTooSlow(err error) bool {
	return errors.Is(err, errTooSlow) || (errors.As(err, new(rolledBack)) && s.Tables.IsTimeout(err, s.Code))
}

// HasBadValue reports whether any of the named mapping's rows has a value that its column rejects.
func (s *SQL) HasBadValue(ctx context.Context, changes []batch.Change, mapping string) bool {
	var target *route.Route
	var values [][]any
	for i := range changes {
		if r := changes[i].Route; r.Name == mapping && !r.IsCustom() && changes[i].IsForTable() {
			target = r
			values = append(values, sentRows(&changes[i])...)
		}
	}
	if target == nil {
		return false
	}
	column, _ := s.Tables.Refused(ctx, s.DB, target.Table, values, s.Code)
	return column != ""
}

// FindBadValue returns the value that its column can't hold, or nil if neither the column types
// nor the error show it.
func (s *SQL) FindBadValue(ctx context.Context, change *batch.Change, refusal error) *rows.BadValue {
	r := change.Route
	if r.IsCustom() || errors.Is(refusal, errLacksRow) {
		return nil
	}
	name, why := s.Tables.Explain(ctx, s.DB, r.Table, sentRows(change), refusal, s.Code)
	if why == "" {
		return nil
	}
	for i := range r.Table.Columns {
		// The mapper numbers the primary key columns first, and then those in Table.Columns.
		if c := r.Mapper.Column(len(r.Table.Key) + i); c.Name == name {
			return c.Refuse(errors.New(why))
		}
	}
	return &rows.BadValue{Column: name, Reason: why} // a column of the key, or the whole row
}

// sentRows returns the rows of the table for a row of a batch, or the key alone for a delete.
func sentRows(change *batch.Change) [][]any {
	if change.IsDelete {
		return [][]any{change.Cells}
	}
	return change.TableRows()
}
