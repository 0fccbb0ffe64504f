package reconcile

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// planRows compares rows with those of the database.
func (p *planner) planRows(ctx context.Context, list []batch.Row) error {
	for r, run := range batch.ByRoute(list) {
		t := p.tables[r.Name]
		if r.Take && !t.isBlocked() {
			t.Take += len(run)
		}
		if r.Take {
			t.addLostFields(run)
		}
		if r.HasPath {
			run = splitElements(run)
		}
		switch {
		case t.isBlocked() && !r.IsMirror:
		case t.Problem != nil, r.IsCustom(), len(r.Table.Key) == 0, r.IsMirror && r.Mapper.Type == rows.Stream: // there is no row to read
			for i := range run {
				p.planRow(&run[i], nil)
			}
		default:
			unique, err := p.parkAmbiguous(ctx, r, run)
			if err == nil {
				err = p.eachStored(ctx, r.Table, unique, p.planRow)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// parkAmbiguous counts the entries that a worker would park because their keys have several rows, and returns the others.
func (p *planner) parkAmbiguous(ctx context.Context, r *route.Route, list []batch.Row) (others []batch.Row, err error) {
	if r.IsMirror || r.Table.Write == dialect.Insert || len(r.Table.Columns) == 0 { // these change no row that a key finds
		return list, nil
	}
	keys := lists.Map(list, func(row batch.Row) []any { return row.Key() })
	reasons, err := p.Sink.Tables.FindAmbiguous(ctx, p.Sink.DB, r.Table, keys)
	if err != nil {
		return nil, fmt.Errorf("flush: table %s: %w", r.Table.Name, err)
	}
	for i := range list {
		if reason := reasons[i]; reason != nil {
			p.countParking(plannedParking(&list[i], &rows.BadValue{Reason: reason.Error()}))
		} else {
			others = append(others, list[i])
		}
	}
	return others, nil
}

// splitElements returns a row for each element of the entries of a mapping with a path.
func splitElements(entries []batch.Row) (elements []batch.Row) {
	for _, entry := range entries {
		for _, cells := range entry.TableRows() {
			element := entry
			element.Cells, element.Set = cells, nil
			elements = append(elements, element)
		}
	}
	return elements
}

// planRow counts what a pass would do with one key or entry.
func (p *planner) planRow(row *batch.Row, stored [][]any) {
	r, t := row.Route, p.tables[row.Route.Name]
	id := "" // of a row that later entries can change again
	if !r.IsMirror && !row.IsDelete && len(r.Table.Key) > 0 {
		id = fmt.Sprintf("%d %#v", r.Rank, row.Key())
	}
	if planned := p.planned[id]; planned != nil {
		stored = [][]any{planned}
	}
	after, err := slices.Clone(row.Cells), error(nil)
	if id != "" && len(stored) > 0 {
		after, err = r.Table.Predict(stored[0], row.Cells)
	}
	lacksRow := len(stored) == 0 && r.Table.Write == dialect.Update
	var count *int
	var do string
	switch {
	case r.IsCustom():
		do, count, id = "run", &t.Run, ""
	case err != nil:
		p.countParking(plannedParking(row, &rows.BadValue{Reason: err.Error()}))
		return
	case lacksRow && !r.DropsNoRow:
		t.NoRow++
		p.countParking(plannedParking(row, row.NoRowReason()))
		return
	case lacksRow:
		t.NoRow++
		do, count, id = "drop", &t.Drop, ""
	case row.IsDelete && len(stored) > 0:
		do, count = "delete", &t.Delete
	case row.IsDelete:
		count = &t.Same
	case len(stored) == 0:
		do, count = "insert", &t.Insert
	case compareRows(row, stored, afterFlush) != nil, id != "" && !dialect.IsSameRow(stored[0], after): // or only the clock
		do, count = "update", &t.Update
	default:
		count = &t.Same
	}
	*count++
	if do != "" && len(t.Changes) < p.opts.Changes {
		t.Changes = append(t.Changes, describeChange(row, do, stored))
	}
	if do != "" && id != "" {
		p.remember(id, after)
	}
}

// remember keeps a row as the plan has changed it, for later entries of the same row, while there is room.
func (p *planner) remember(id string, row []any) {
	sizeOf := func(row []any) (size int) {
		for _, v := range row {
			size += 48 + len(id) + len(value.Spell(v))
		}
		return size
	}
	p.plannedBytes -= sizeOf(p.planned[id])
	delete(p.planned, id)
	if size := sizeOf(row); p.plannedBytes+size <= batch.MaxBytes {
		for i, v := range row {
			if text, is := v.(string); is {
				row[i] = strings.Clone(text) // it may be a part of a large value
			}
		}
		p.planned[id], p.plannedBytes = row, p.plannedBytes+size
	}
}

// describeChange describes what a row does to the stored ones, or without these its values. The name of a mirrored key
// shows the key of its rows already.
func describeChange(row *batch.Row, do string, stored [][]any) Change {
	r := row.Route
	c := Change{Key: row.Mark.Key, Entry: row.ItemName(), Do: do}
	first, last := 0, r.Mapper.Width()
	switch {
	case row.IsDelete:
		return c
	case len(stored) > 0:
		if !r.IsMirror {
			c.Row = row.DescribeKey()
		}
		for _, d := range compareRows(row, stored, afterFlush) {
			c.Columns = append(c.Columns, ColumnChange{Column: d.Column, Old: d.Database, New: d.Redis})
		}
		return c
	case r.Table.Parent < len(r.Table.Key): // only the elements
		first, last = r.Table.Parent, len(r.Table.Key)
	case r.IsMirror:
		first = r.Table.Parent
	}
	all := row.TableRows()
	for _, cells := range all[:min(len(all), 10)] {
		for i := first; i < last; i++ {
			if cells[i] != (value.Absent{}) {
				c.Columns = append(c.Columns, ColumnChange{Column: r.Mapper.Column(i).Name, New: value.Show(cells[i])})
			}
		}
	}
	return c
}
