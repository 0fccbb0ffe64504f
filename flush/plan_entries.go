package flush

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// isWalked reports whether a plan looks for the keys of a mapping itself, and needs no marks.
func (r *route) isWalked() bool { return r.isPolled() || r.Follow || (r.Scan > 0 && !r.isMirror) }

// planWalked plans all keys of the mappings that need no marks.
func (p *planner) planWalked(ctx context.Context) error {
	walked := p.engine.routes.filter((*route).isWalked).readers()
	return unlessEnough(p.engine.walkKeys(ctx, walked, func(i int, keys []string, _ float64) error {
		err := p.planKeys(ctx, walked[i], keys)
		if err == nil && !slices.ContainsFunc(walked, func(r *route) bool { return !p.tables[r.name].HasMore }) {
			return errEnough
		}
		return err
	}))
}

// planKeys plans the entries of some keys, as far as PlanOptions.Keys allows.
func (p *planner) planKeys(ctx context.Context, r *route, keys []string) error {
	if p.tables[r.name].HasMore {
		return nil
	}
	return unlessEnough(p.engine.eachPreview(ctx, r, keys, func(v *preview) error {
		v.rows, v.parks, v.ignored = v.rows[:p.admit(r, len(v.rows))], v.parks[:p.admit(r, len(v.parks))], v.ignored[:p.admit(r, len(v.ignored))]
		p.countOthers(&v.batch)
		for _, it := range v.ignored {
			t := p.tables[it.Table]
			if t.Stay++; len(t.Staying) < p.o.Changes {
				t.Staying = append(t.Staying, Staying{Key: it.mark.Key, Entry: it.Field, Reason: it.Reason})
			}
		}
		for _, member := range r.family {
			list := v.rowsOf(member)
			if p.isHeld(member) {
				p.tables[member.name].Held += len(list)
			}
			if err := p.planRows(ctx, list); err != nil {
				return err
			}
		}
		if p.o.Progress != nil {
			p.o.Progress(Progress{Done: p.plan.Keys + p.plan.Entries, Share: -1})
		}
		if p.tables[r.name].HasMore {
			return errEnough
		}
		return nil
	}))
}

// admit returns how many of n more entries of a family the plan may look at, and counts them.
func (p *planner) admit(r *route, n int) int {
	if room := p.o.Keys - p.seen[r]; p.o.Keys > 0 && n > room {
		n = room
		for _, member := range r.family {
			p.tables[member.name].HasMore = true
		}
	}
	p.seen[r] += n
	p.plan.Entries += n
	return n
}

func (p *planner) isHeld(r *route) bool {
	return p.tables[r.name].isBlocked() || slices.ContainsFunc(p.plan.Pauses, func(pause Pause) bool { return pause.Table == r.name })
}

// isBlocked reports whether the mapping has a problem that a migration does not solve.
func (t *TablePlan) isBlocked() bool {
	return t.Problem != "" && (t.DDL == "" || !strings.HasPrefix(t.Problem, "there is no table"))
}

// planEntry counts what a pass would do with a row of a mapping that is no mirror.
func (p *planner) planEntry(t *TablePlan, row *Row, have [][]any) {
	r, cells := row.route, row.wholeRow()
	id := fmt.Sprintf("%d %#v", r.rank, row.Key)
	stored := p.planned[id]
	if stored == nil && len(have) > 0 {
		stored = have[0]
	}
	after, err := r.table.Predict(stored, cells)
	var do string
	switch {
	case r.isCustom():
		do, t.Run = "run", t.Run+1
	case err != nil:
		p.countParking(row.plannedParking(&rows.BadValue{Reason: err.Error()}))
		return
	case stored == nil && r.Write == Update && r.NoRow != NoRowDrop:
		t.NoRow++
		p.countParking(row.plannedParking(row.noRow()))
		return
	case stored == nil && r.Write == Update:
		do, t.NoRow, t.Drop = "drop", t.NoRow+1, t.Drop+1
	case stored == nil:
		do, after, t.Insert = "insert", slices.Clone(cells), t.Insert+1
	case dialect.ChangedColumns(stored, after) == nil:
		t.Same++
	default:
		do, t.Update = "update", t.Update+1
	}
	if r.Take {
		t.Take++
	}
	if do != "" && len(t.Changes) < p.o.Changes {
		t.Changes = append(t.Changes, row.change(do, stored))
	}
	if do != "" && after != nil && len(row.Key) > 0 {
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
	if size := sizeOf(row); p.plannedBytes+size <= maxBatchBytes {
		for i, v := range row {
			if text, is := v.(string); is {
				row[i] = strings.Clone(text) // it may be a part of a large value
			}
		}
		p.planned[id], p.plannedBytes = row, p.plannedBytes+size
	}
}

// change describes what the row of an entry does to the stored one, or without that its values.
func (r *Row) change(do string, stored []any) Change {
	c := Change{Key: r.mark.Key, Entry: r.itemName(), Do: do}
	if stored != nil {
		c.Row = r.describeKey()
		for _, d := range r.compare([][]any{stored}) {
			c.Columns = append(c.Columns, ColumnChange{Column: d.Column, Old: d.Database, New: d.Redis})
		}
		return c
	}
	columns := slices.Concat(r.route.table.Key, r.route.table.Columns)
	for i, v := range r.wholeRow() {
		if v != (value.Absent{}) {
			c.Columns = append(c.Columns, ColumnChange{Column: columns[i].Name, New: value.Show(v)})
		}
	}
	return c
}

// planMarkedEntries removes the marks from a page that do not stand for one value, and plans those of them that
// planWalked does not find.
func (p *planner) planMarkedEntries(ctx context.Context, page *ledger.Page) error {
	paged := make([][]string, len(p.engine.routes))
	page.Marks = slices.DeleteFunc(page.Marks, func(m ledger.Mark) bool {
		switch r, _ := p.engine.routes.match(m.Key); {
		case r == nil, !r.isWalked() && !r.isPaged(), m.IsDelete() && !r.table.KeepsRows:
			return false
		case !r.isWalked():
			paged[r.rank] = append(paged[r.rank], m.Key)
		}
		p.plan.Keys++
		return true
	})
	for rank, keys := range paged {
		if keys == nil {
			continue
		}
		if err := p.planKeys(ctx, p.engine.routes[rank], keys); err != nil {
			return err
		}
	}
	return nil
}
