package reconcile

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// planChanges compares each change with its stored rows, and counts what a pass would do with it, such as an
// insert or an update.
func (p *planner) planChanges(ctx context.Context, changes []batch.Change) error {
	for r, mappingChanges := range batch.ByRoute(changes) {
		if err := p.planMappingChanges(ctx, r, mappingChanges); err != nil {
			return err
		}
	}
	return nil
}

// planMappingChanges plans changes that all belong to r. What it compares them with depends on table.Problem:
//
//	Problem                                      Compared with
//	none                                         the stored rows, if they can be looked up
//	a missing table that a migration creates     an empty table
//	any other (isBlocked), for a mirror          the stored rows if they are readable, or else an empty table
//	any other (isBlocked), for other mappings    nothing: no writes are planned
func (p *planner) planMappingChanges(ctx context.Context, r *route.Route, changes []batch.Change) error {
	table := p.tables[r.Name]
	if r.Take {
		table.countTaken(changes)
	}

	if table.isBlocked() && !r.IsMirror {
		return nil
	}

	if r.HasPath {
		changes = splitElements(changes)
	}
	if !table.isReadable || !canLookUpRows(r) {
		for i := range changes {
			p.planChange(&changes[i], nil) // as if the table were empty
		}
		return nil
	}

	unambiguous, err := p.parkAmbiguous(ctx, r, changes)
	if err != nil {
		return err
	}
	return p.eachStored(ctx, r.Table, unambiguous, p.planChange)
}

// splitElements returns a change for each table row. If a mapping's path selects the JSON array [{"id":1},{"id":2}],
// one change holds both rows in Set. It becomes two changes, each with its row in Cells.
func splitElements(entries []batch.Change) (elements []batch.Change) {
	for _, entry := range entries {
		for _, cells := range entry.TableRows() {
			element := entry
			element.Cells = cells
			element.Set = nil
			elements = append(elements, element)
		}
	}
	return elements
}

// canLookUpRows reports whether a mapping's pending entries can have stored rows to compare with. The rows of custom
// SQL are unknown, and a lookup needs a primary key. A mirrored stream yields only the entries after its cursor, which
// count as new.
func canLookUpRows(r *route.Route) bool {
	mirrorsStream := r.IsMirror && r.Mapper.Type == rows.Stream
	return !r.IsCustom() && len(r.Table.Key) > 0 && !mirrorsStream
}

// parkAmbiguous counts the changes that a worker would park because they match several stored rows. It returns
// the remaining changes.
func (p *planner) parkAmbiguous(
	ctx context.Context, r *route.Route, changes []batch.Change,
) ([]batch.Change, error) {
	// Only an update that looks up its row can match several.
	neverUpdates := r.Table.Write == dialect.Insert || len(r.Table.Columns) == 0
	if r.IsMirror || neverUpdates {
		return changes, nil
	}

	primaryKeys := lists.Map(changes, func(change batch.Change) []any { return change.PrimaryKey() })
	reasons, err := p.Sink.Tables.FindDuplicateRows(ctx, p.Sink.DB, r.Table, primaryKeys)
	if err != nil {
		return nil, fmt.Errorf("flush: table %s: %w", r.Table.Name, err)
	}

	var remaining []batch.Change
	for i := range changes {
		if reason := reasons[i]; reason != nil {
			p.countRejected(&changes[i], reason)
		} else {
			remaining = append(remaining, changes[i])
		}
	}
	return remaining, nil
}

// planChange counts what a pass would do with one change, given the rows that the database has for it.
func (p *planner) planChange(change *batch.Change, stored [][]any) {
	p.countCells(change, stored)
	switch {
	case change.Route.IsCustom():
		// The effect of custom SQL is unknown, so the plan only counts how often it would run.
		p.tableOf(change).Run++
		p.addExample(change, "run", stored)
	case change.IsDelete:
		p.planDelete(change, stored)
	case entriesMayShareRow(change.Route):
		p.planSharedRow(change, stored)
	default:
		p.planWrite(change, stored)
	}
}

func (p *planner) planDelete(change *batch.Change, stored [][]any) {
	switch {
	case len(stored) > 0:
		p.tableOf(change).Delete++
		p.addExample(change, "delete", stored)
	case isUpdateOnly(change.Route):
		p.countMissingRow(change)
	default:
		// The row is already gone.
		p.tableOf(change).Same++
	}
}

// planWrite plans a change whose rows no other change writes.
func (p *planner) planWrite(change *batch.Change, stored [][]any) {
	exists := len(stored) > 0
	switch {
	case exists && flushWouldAlter(change, stored):
		p.countUpdate(change, stored)
	case exists:
		p.tableOf(change).Same++
	case isUpdateOnly(change.Route):
		p.countMissingRow(change)
	default:
		p.countInsert(change)
	}
}

func isUpdateOnly(r *route.Route) bool { return r.Table.Write == dialect.Update }

// flushWouldAlter reports whether a change alters its stored rows, apart from columns that get the current time.
func flushWouldAlter(change *batch.Change, stored [][]any) bool {
	return len(compareRows(change, stored, afterFlush)) > 0
}

func (p *planner) countInsert(change *batch.Change) {
	p.tableOf(change).Insert++
	p.addExample(change, "insert", nil)
}

func (p *planner) countUpdate(change *batch.Change, stored [][]any) {
	p.tableOf(change).Update++
	p.addExample(change, "update", stored)
}

// countMissingRow counts a change of an update-only mapping whose row doesn't exist. It is dropped or parked.
func (p *planner) countMissingRow(change *batch.Change) {
	table := p.tableOf(change)
	table.NoRow++

	if change.Route.DropsWithoutRow {
		table.Drop++
		p.addExample(change, "drop", nil)
		return
	}
	p.countParking(plannedParking(change, change.NoRowReason()))
}

// countRejected counts a change that a worker would park because its write would fail.
func (p *planner) countRejected(change *batch.Change, reason error) {
	bad := &rows.BadValue{Reason: reason.Error()}
	p.countParking(plannedParking(change, bad))
}

// tableOf returns the plan of a change's mapping.
func (p *planner) tableOf(change *batch.Change) *TablePlan { return p.tables[change.Route.Name] }
