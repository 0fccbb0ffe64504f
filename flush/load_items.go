package flush

import (
	"context"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// whyNoLoad returns why the mapping harms no row after Redis was emptied, or "" if it needs a load.
func (r *route) whyNoLoad() string {
	switch {
	case r.Take:
		return "its entries are taken, and loaded ones would be written twice"
	case r.source() == Streams:
		return "new entries of streams replace no row"
	case r.isCustom(), r.items == nil && r.write() != Insert:
		return ""
	case r.write() == Insert || r.hasNoValue(nil):
		return "its new entries change no row"
	}
	return ""
}

// hasNoValue reports whether each column after the key is a constant or the clock, or is NULL in a row that is given.
func (r *route) hasNoValue(row []any) bool {
	for i := range r.table.Columns {
		if i += len(r.table.Key); !r.items.IsGenerated(i) && (row == nil || row[i] != nil) {
			return false
		}
	}
	return true
}

// checkNames sets the refusal if Redis has an entry under another name than the load would give it, such as 07 for 7.
// The application would not find the loaded values, and would go on to replace them.
func (t *tableLoader) checkNames(ctx context.Context) error {
	e, r := t.engine, t.route
	return unlessEnough(e.walkKeys(ctx, r.family[:1], func(_ int, keys []string, _ float64) error {
		return e.eachPreview(ctx, r.family[0], keys, func(v *preview) error {
			for _, row := range v.rowsOf(r) {
				if it := r.items.Encode(row.wholeRow()); it.Key != row.item.Key || it.Name != row.item.Name {
					t.result.Refusal = fmt.Sprintf("the application writes %q, and a load would name that entry %q",
						ledger.ParkedName(row.item.Key, row.item.Name), ledger.ParkedName(it.Key, it.Name))
					return errEnough
				}
			}
			return t.renewLease(ctx)
		})
	}))
}

// loadItems creates the missing items for a page of rows, and decides about the others.
func (t *tableLoader) loadItems(ctx context.Context, page [][]any) error {
	r, b := t.route, &batch{}
	t.result.Rows += len(page)
	var items []*rows.Item
	var stored [][]any
	for _, row := range page {
		if it := t.encodeItem(b, row); it != nil {
			items, stored = append(items, it), append(stored, row)
		}
	}
	mode := source.RefillMissing
	if t.o.DryRun {
		mode = source.RefillNone
	}
	found, err := t.restorer.Refill(ctx, items, mode)
	if err != nil {
		return err
	}
	var replace []*rows.Item
	var marks []string
	for i, it := range items {
		d := t.compareItem(b, &found[i].Item, stored[i])
		switch {
		case found[i].Type == "":
			t.result.Created++
		case found[i].Type != r.mapper.Type:
			t.refuseItem(it, "", r.mapper.RefuseType(found[i].Type).Reason+": delete or rename it")
		case d == nil:
			t.result.Same++
		default:
			switch t.decide(*d) {
			case PreferDatabase:
				replace = append(replace, it)
			case PreferRedis:
				marks = append(marks, it.Key)
			}
		}
	}
	if t.o.DryRun {
		return nil
	}
	if _, err := t.restorer.Refill(ctx, replace, source.RefillAll); err != nil {
		return err
	}
	_, err = t.engine.ledger.MarkChanged(ctx, slices.Compact(marks))
	return err
}

// encodeItem returns the item whose flush would leave a row as it is. If there is none, it counts the row and returns nil.
func (t *tableLoader) encodeItem(b *batch, stored []any) *rows.Item {
	r := t.route
	isForeign := r.hasNoValue(stored)
	for i := range r.table.Key {
		isForeign = isForeign || (r.constant(i) != nil && !value.Equal(r.constant(i), stored[i]))
	}
	it := r.items.Encode(stored)
	if i := slices.IndexFunc(stored, isUnreadable); i >= 0 && !isForeign {
		t.refuseItem(it, "", fmt.Sprintf("the types of the mapping have no value %v: correct the row, or the mapping", stored[i]))
		return nil
	}
	if owner, _ := t.engine.routes.match(it.Key); isForeign || owner != r.family[0] || r.writerOf(it.Name) != r {
		t.result.Skipped++
		return nil
	}
	if d := t.compareItem(b, it, stored); d != nil {
		t.refuseItem(it, d.Column, fmt.Sprintf("a flush of the loaded entry would change %s to %s", d.Database, d.Redis))
		return nil
	}
	return it
}

// compareItem returns a difference between an item and a stored row, or nil.
func (t *tableLoader) compareItem(b *batch, it *rows.Item, stored []any) *Difference {
	row, bad := b.itemRow(t.route, ledger.Mark{Key: it.Key}, it)
	if bad != nil {
		return &row.describe([]rows.Difference{{Column: bad.Column, Redis: "no value for a row: " + bad.Reason, Database: "a row"}})[0]
	}
	if list := row.describe(t.route.items.Compare(row.wholeRow(), stored)); list != nil {
		return &list[0]
	}
	return nil
}

func (t *tableLoader) refuseItem(it *rows.Item, column, reason string) {
	t.result.Unloadable++
	t.note(Difference{Key: it.Key, Entry: it.Name, Table: t.route.name, Column: column, Redis: "not loaded", Database: reason})
}
