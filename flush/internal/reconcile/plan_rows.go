package reconcile

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// Each entry is classified by comparing it with its stored row. Several entries can change the same row: two deltas for
// a new counter are an insert followed by an update. A plan writes nothing, so it caches the row that each entry would
// leave behind, and compares the next entry with that.

// planChanges compares rows with those of the database.
func (p *planner) planChanges(ctx context.Context, changes []batch.Change) error {
	for r, run := range batch.ByRoute(changes) {
		if err := p.planMappingChanges(ctx, r, run); err != nil {
			return err
		}
	}
	return nil
}

func (p *planner) planMappingChanges(ctx context.Context, r *route.Route, changes []batch.Change) error {
	t := p.tables[r.Name]
	if r.Take {
		t.addLostFields(changes)
		if !t.isBlocked() {
			t.Take += len(changes)
		}
	}
	if t.isBlocked() && !r.IsMirror {
		return nil
	}
	if r.HasPath {
		changes = splitElements(changes)
	}
	if t.Problem != nil || !canLookUpRows(r) { // with nothing to compare, plan as if the table were empty
		for i := range changes {
			p.planChange(&changes[i], nil)
		}
		return nil
	}
	unique, err := p.parkAmbiguous(ctx, r, changes)
	if err != nil {
		return err
	}
	return p.eachStored(ctx, r.Table, unique, p.planChange)
}

// canLookUpRows reports whether a mapping's pending entries can have stored rows to compare with. The rows of custom
// SQL are unknown, and a lookup needs a primary key. A mirrored stream yields only the entries after its cursor, which
// count as new.
func canLookUpRows(r *route.Route) bool {
	mirrorsStream := r.IsMirror && r.Mapper.Type == rows.Stream
	return !r.IsCustom() && len(r.Table.Key) > 0 && !mirrorsStream
}

// parkAmbiguous counts the entries that a worker would park because they match several stored rows. It returns the
// remaining entries.
func (p *planner) parkAmbiguous(ctx context.Context, r *route.Route, changes []batch.Change) (others []batch.Change, err error) {
	updatesColumns := r.Table.Write != dialect.Insert && len(r.Table.Columns) > 0
	if r.IsMirror || !updatesColumns { // only an update by lookup can hit several rows
		return changes, nil
	}
	keys := lists.Map(changes, func(change batch.Change) []any { return change.PrimaryKey() })
	reasons, err := p.Sink.Tables.FindDuplicateRows(ctx, p.Sink.DB, r.Table, keys)
	if err != nil {
		return nil, fmt.Errorf("flush: table %s: %w", r.Table.Name, err)
	}
	for i := range changes {
		if reason := reasons[i]; reason != nil {
			p.countParking(plannedParking(&changes[i], &rows.BadValue{Reason: reason.Error()}))
		} else {
			others = append(others, changes[i])
		}
	}
	return others, nil
}

// splitElements returns a row for each element of the entries of a mapping with a path.
func splitElements(entries []batch.Change) (elements []batch.Change) {
	for _, entry := range entries {
		for _, cells := range entry.TableRows() {
			element := entry
			element.Cells = cells
			element.Set = nil // Set holds the rows of all elements
			elements = append(elements, element)
		}
	}
	return elements
}

// planChange counts what a pass would do with one key or entry.
func (p *planner) planChange(change *batch.Change, stored [][]any) {
	r := change.Route
	t := p.tables[r.Name]
	if r.IsCustom() {
		t.Run++
		p.addChange(change, "run", stored)
		return
	}

	var id string
	if needsCaching(change) {
		id = plannedRowID(change)
		if planned := p.planned[id]; planned != nil {
			stored = [][]any{planned}
		}
	}
	exists := len(stored) > 0
	switch {
	case !exists && r.Table.Write == dialect.Update:
		p.planMissingRow(change)
	case change.IsDelete && exists:
		t.Delete++
		p.addChange(change, "delete", stored)
	case change.IsDelete: // the row is already gone
		t.Same++
	case exists:
		p.planUpdate(change, id, stored)
	default:
		t.Insert++
		p.addChange(change, "insert", nil)
		if needsCaching(change) {
			p.remember(id, slices.Clone(change.Cells))
		}
	}
}

// planMissingRow plans an entry of an update-only mapping whose row doesn't exist.
func (p *planner) planMissingRow(change *batch.Change) {
	t := p.tables[change.Route.Name]
	t.NoRow++
	if !change.Route.DropsNoRow {
		p.countParking(plannedParking(change, change.NoRowReason()))
		return
	}
	t.Drop++
	p.addChange(change, "drop", nil)
}

// planUpdate plans an entry whose row exists. id is its plannedRowID, if it needs caching.
func (p *planner) planUpdate(change *batch.Change, id string, stored [][]any) {
	t := p.tables[change.Route.Name]
	changed := compareRows(change, stored, afterFlush) != nil
	if needsCaching(change) {
		after, err := change.Route.Table.Predict(stored[0], change.Cells)
		if err != nil {
			p.countParking(plannedParking(change, &rows.BadValue{Reason: err.Error()}))
			return
		}
		if !dialect.IsSameRow(stored[0], after) { // compareRows skips columns that get the current time
			changed = true
		}
		if changed {
			p.remember(id, after)
		}
	}
	if !changed {
		t.Same++
		return
	}
	t.Update++
	p.addChange(change, "update", stored)
}
