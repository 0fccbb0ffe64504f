package sink

import (
	"cmp"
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
	case errors.Is(err, errOwnTables):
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
	failedBeforeCommit := errors.As(err, new(rolledBack)) || errors.Is(err, dialect.ErrSkipped)
	return !failedBeforeCommit
}

// IsTooSlow reports whether the statements of Write took too long, and it has written nothing.
func (s *SQL) IsTooSlow(err error) bool {
	return errors.Is(err, errTooSlow) || (errors.As(err, new(rolledBack)) && s.Tables.IsTimeout(err, s.Code))
}

// HasBadValue reports whether any of the named mapping's rows has a value that its column rejects.
func (s *SQL) HasBadValue(ctx context.Context, rows []batch.Row, mapping string) bool {
	var target *route.Route
	var values [][]any
	for i := range rows {
		if r := rows[i].Route; r.Name == mapping && !r.IsCustom() && rows[i].IsForTable() {
			target = r
			values = append(values, sentRows(&rows[i])...)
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
func (s *SQL) FindBadValue(ctx context.Context, row *batch.Row, refusal error) *rows.BadValue {
	r := row.Route
	if r.IsCustom() || errors.Is(refusal, errLacksRow) {
		return nil
	}
	name, why := s.Tables.Explain(ctx, s.DB, r.Table, sentRows(row), refusal, s.Code)
	if why == "" {
		return nil
	}
	for i := range r.Table.Columns {
		if c := r.Mapper.Column(len(r.Table.Key) + i); c.Name == name {
			return c.Refuse(errors.New(why))
		}
	}
	return &rows.BadValue{Column: name, Reason: why} // a column of the key, or the whole row
}

// sentRows returns the rows of the table for a row of a batch, or the key alone for a delete.
func sentRows(row *batch.Row) [][]any {
	if row.IsDelete {
		return [][]any{row.Cells}
	}
	return row.TableRows()
}

// FindMissingParents looks for new rows that would violate a foreign key, in mappings with DropsMissingParents. It
// writes nothing.
//
// parentTables[i][n] names the table that lacks the parent of the nth table row of list[i], or is "" if no parent is
// missing. parentTables[i] is nil if list[i] wasn't examined. isComplete is false if some foreign key couldn't be
// checked.
func (s *SQL) FindMissingParents(ctx context.Context, list []batch.Row) (parentTables [][]string, isComplete bool) {
	isComplete = true
	dropping := routesOf(list).Filter(func(r *route.Route) bool { return r.DropsMissingParents })
	parentTables = s.findForNewRows(ctx, list, dropping, func(r *route.Route, tableRows [][]any) []string {
		found, isKnown := s.Tables.FindMissingParents(ctx, s.DB, r.Table, tableRows)
		if !isKnown {
			isComplete = false
		}
		return found
	})
	return parentTables, isComplete
}

// DiagnoseMissingParents is like FindMissingParents, but runs after a foreign key violation and covers every mapping that
// inserts rows. If lookups don't reveal the cause, a single row is assumed to be at fault, and multiple rows are
// tested with trial writes.
func (s *SQL) DiagnoseMissingParents(ctx context.Context, list []batch.Row, refusal error) [][]string {
	return s.findForNewRows(ctx, list, routesOf(list).Filter((*route.Route).InsertsRows), func(r *route.Route, tableRows [][]any) []string {
		if r.DropsMissingParents || !s.Tables.HasWriteTrigger(ctx, s.DB, r.Table) { // a trigger may insert the parent
			parentTables, isComplete := s.Tables.FindMissingParents(ctx, s.DB, r.Table, tableRows)
			foundAny := cmp.Or(parentTables...) != ""
			if isComplete || foundAny {
				return parentTables
			}
		}
		switch {
		case !s.Tables.ViolatesMappedForeignKey(ctx, s.DB, r.Table, refusal):
			return make([]string, len(tableRows)) // no row lacks a parent
		case len(list) == 1 && len(tableRows) == 1 && !r.ReplacesSet: // a set also deletes rows, to which others may refer
			return []string{dialect.UnknownTable}
		}
		return s.Tables.TryRows(ctx, s.DB, r.Table, tableRows, s.Code)
	})
}

// findForNewRows calls find once per route, with all of that route's table rows. find returns a parent table's name, or
// "", for each row. findForNewRows clears the results for rows that are already stored, and groups them by entry, as
// described at FindMissingParents.
func (s *SQL) findForNewRows(ctx context.Context, list []batch.Row, routes route.Routes, find func(r *route.Route, tableRows [][]any) []string) [][]string {
	results := make([][]string, len(list))
	for _, r := range routes {
		var tableRows [][]any
		var indexes []int
		for i := range list {
			if row := &list[i]; row.Route == r && row.IsForTable() && !row.IsDelete {
				tableRows = append(tableRows, row.TableRows()...)
				indexes = append(indexes, i)
			}
		}
		found := find(r, tableRows)
		s.Tables.ExcludeStoredRows(ctx, s.DB, r.Table, tableRows, found)
		for _, i := range indexes {
			n := len(list[i].TableRows())
			results[i] = found[:n]
			found = found[n:]
		}
	}
	return results
}
