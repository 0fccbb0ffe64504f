package sink

import (
	"cmp"
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// This file finds the rows whose parent row is missing, such as an order whose user isn't in the database yet. One such
// row fails the whole batch with a foreign key violation, so the worker needs to know which rows to leave out.

// FindMissingParents looks for new rows that would violate a foreign key, in mappings with DropsMissingParents. It
// writes nothing.
//
// parentTables[i][n] names the table that lacks the parent of the nth table row of list[i], or is "" if no parent is
// missing. parentTables[i] is nil if list[i] wasn't examined. isComplete is false if some foreign key couldn't be
// checked.
func (s *SQL) FindMissingParents(ctx context.Context, changes []batch.Change) (parentTables [][]string, isComplete bool) {
	isComplete = true
	dropping := routesOf(changes).Filter(func(r *route.Route) bool { return r.DropsMissingParents })
	parentTables = s.findForNewRows(ctx, changes, dropping, func(r *route.Route, tableRows [][]any) []string {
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
func (s *SQL) DiagnoseMissingParents(ctx context.Context, changes []batch.Change, refusal error) [][]string {
	return s.findForNewRows(ctx, changes, routesOf(changes).Filter((*route.Route).InsertsRows), func(r *route.Route, tableRows [][]any) []string {
		if parentTables, isConclusive := s.lookUpParents(ctx, r, tableRows); isConclusive {
			return parentTables
		}
		if !s.Tables.ViolatesMappedForeignKey(ctx, s.DB, r.Table, refusal) {
			return make([]string, len(tableRows)) // no row lacks a parent
		}
		// Replacing a set also deletes rows, which can violate a foreign key too.
		isOnlyPossibleCause := len(changes) == 1 && len(tableRows) == 1 && !r.ReplacesSet
		if isOnlyPossibleCause {
			return []string{dialect.UnknownTable} // a parent is missing, but the name of its table isn't known
		}
		return s.Tables.TryRows(ctx, s.DB, r.Table, tableRows, s.Code)
	})
}

// lookUpParents queries the parent tables of some rows. The result is conclusive if a parent is missing, or if every
// foreign key could be checked.
func (s *SQL) lookUpParents(ctx context.Context, r *route.Route, tableRows [][]any) (parentTables []string, isConclusive bool) {
	// A trigger could insert the parent during the write, so its absence now proves nothing. A mapping with
	// "no_row: drop" relies on the lookup regardless.
	triggerMayInsertParent := !r.DropsMissingParents && s.Tables.HasWriteTrigger(ctx, s.DB, r.Table)
	if triggerMayInsertParent {
		return nil, false
	}
	parentTables, isComplete := s.Tables.FindMissingParents(ctx, s.DB, r.Table, tableRows)
	foundAny := cmp.Or(parentTables...) != "" // Or returns the first nonempty name
	return parentTables, isComplete || foundAny
}

// findForNewRows calls find once per route, with all of that route's table rows. find returns a parent table's name, or
// "", for each row. findForNewRows clears the results for rows that are already stored, and groups them by entry, as
// described at FindMissingParents.
func (s *SQL) findForNewRows(ctx context.Context, changes []batch.Change, routes route.Routes, find func(r *route.Route, tableRows [][]any) []string) [][]string {
	results := make([][]string, len(changes))
	for _, r := range routes {
		var tableRows [][]any
		var indexes []int
		for i := range changes {
			if change := &changes[i]; change.Route == r && change.IsForTable() && !change.IsDelete {
				tableRows = append(tableRows, change.TableRows()...)
				indexes = append(indexes, i)
			}
		}
		found := find(r, tableRows)
		// A rejected update of a stored row is not a late event for a deleted parent, so it must not be treated as one.
		s.Tables.ExcludeStoredRows(ctx, s.DB, r.Table, tableRows, found)
		for _, i := range indexes {
			n := len(changes[i].TableRows())
			results[i] = found[:n]
			found = found[n:]
		}
	}
	return results
}
