package diagnose

import (
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// manyEntries is the number of unwritten entries that a few deleted rows or bad values don't explain.
const manyEntries = 10

// countEntries returns the number of planned entries that exist in Redis and match the mapping.
func countEntries(plan *reconcile.TablePlan) int {
	return plan.Insert + plan.Update + plan.Same + plan.Park + plan.Run + plan.Drop
}

// checkUnwritten reports a mapping that would park, drop or ignore most of its entries.
func (d *Diagnosis) checkUnwritten(r *route.Route, plan *reconcile.TablePlan) {
	if plan.Problem != nil && plan.DDL == "" {
		return // its entries weren't compared with their rows
	}

	entries := countEntries(plan)
	reader := r.Reader()
	var finding flushstate.Finding
	switch {
	case 2*plan.NoRow > entries:
		hasFoundRow := plan.Update+plan.Same > 0 || d.Control.HasAnyFoundRow(r.Hash)
		finding = flushstate.Finding{
			Code:        flushstate.CodeNoRow,
			IsWarning:   plan.NoRow >= manyEntries && !hasFoundRow && !d.insertsInto(r.Table.Name),
			Problem:     fmt.Sprintf("table %q has no row for %d of %d examined entries", r.Table.Name, plan.NoRow, entries),
			Consequence: "they would be parked",
			Remedy:      "unless those rows were deleted, check the database URL, the table and the key columns",
		}
		if r.DropsWithoutRow {
			finding.Consequence = "they would be dropped"
		}
	case 2*plan.Park > entries:
		column, reason := plan.MainParkCause()
		finding = flushstate.Finding{
			Code:      flushstate.CodeParked,
			Column:    column,
			IsWarning: plan.Park >= manyEntries && !r.NeedsMarks(), // the application may never mark these keys
			Problem:   fmt.Sprintf("%d of %d examined entries would be parked: %s", plan.Park, entries, reason),
		}
	case d.hasWarned(r, flushstate.KindData):
		return // a misspelled field explains any ignored entries
	case entries == 0 && plan.Stay > 0 && !d.Control.HasAnyMatched(reader.Patterns):
		finding = flushstate.Finding{
			Problem: fmt.Sprintf("the mapping ignores every examined entry, as in %s: %s",
				value.Show(plan.Staying[0].Key), plan.Staying[0].Reason),
			Remedy: "check its patterns and field names",
		}
	default:
		return
	}
	d.add(r, flushstate.KindUnwritten, finding)
}

// insertsInto reports whether one of the job's mappings may insert rows into the table.
func (d *Diagnosis) insertsInto(table string) bool {
	return slices.ContainsFunc(d.Job.Routes, func(r *route.Route) bool { return r.MayInsertInto(table) })
}
