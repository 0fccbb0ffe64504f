package flush

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// whyNotComparable returns why Redis does not say what the rows of a mapping should have, or "".
func (all routes) whyNotComparable(r *route) string {
	switch {
	case r.Take:
		return "take removes from Redis what it writes, so nothing is left to compare"
	case r.write() == Insert:
		return ""
	}
	return all.whyNotSoleWriter(r, func(other *route) bool {
		return !slices.ContainsFunc(slices.Concat(r.table.Columns, other.table.Columns), func(c dialect.Column) bool { return c.Merge != value.Max && c.Merge != value.First })
	})
}

// whyNotSoleWriter returns why a value in the table may come from more than one entry, or "". Mappings that are
// harmless do not count, and r may be one of them.
func (all routes) whyNotSoleWriter(r *route, isHarmless func(*route) bool) string {
	if r.isCustom() {
		return "only its own statements know which rows they write"
	}
	if r.items != nil && !isHarmless(r) {
		if err := r.items.CheckOwnRows(); err != nil {
			return err.Error()
		}
	}
	for _, other := range all {
		if column := r.sharedColumn(other); column != "" && !isHarmless(other) {
			return fmt.Sprintf("the mapping %s also writes the column %q", other.name, column)
		}
	}
	return ""
}

// sharedColumn returns a column of r that another mapping can change in the same row, or "".
func (r *route) sharedColumn(other *route) string {
	if other == r || other.isCustom() || other.write() == Insert || !strings.EqualFold(other.Table, r.Table) {
		return ""
	}
	find := func(columns []dialect.Column, name string) int {
		return slices.IndexFunc(columns, func(c dialect.Column) bool { return strings.EqualFold(c.Name, name) })
	}
	for i, c := range r.table.Key {
		if n := find(other.table.Key, c.Name); n >= 0 && r.constant(i) != nil && other.constant(n) != nil && !value.Equal(r.constant(i), other.constant(n)) {
			return ""
		}
	}
	for _, c := range r.table.Columns {
		if find(other.table.Columns, c.Name) >= 0 && !r.usesClockFor(c.Name) {
			return c.Name
		}
	}
	return ""
}

// constant returns the value that the i-th column, counted from the key, has in all rows of the mapping, or nil.
func (r *route) constant(i int) any {
	if r.items == nil {
		return nil
	}
	return r.items.Constant(i)
}

func (r *Row) itemName() string {
	if r.item == nil {
		return ""
	}
	return r.item.Name
}

// compareEntry returns what a flush would change, for a mapping that is no mirror.
func (r *Row) compareEntry(have [][]any) (list []rows.Difference) {
	t := r.route.table
	switch {
	case len(have) == 0 && r.route.NoRow == NoRowDrop:
		return nil
	case len(have) == 0:
		return []rows.Difference{{Redis: "a row", Database: "no row"}}
	}
	after, err := t.Predict(have[0], r.wholeRow())
	if err != nil {
		return []rows.Difference{{Redis: "a row", Database: err.Error()}}
	}
	for _, i := range dialect.ChangedColumns(have[0], after) {
		d := rows.Difference{Column: t.Columns[i-len(t.Key)].Name, Redis: value.Show(after[i]), Database: value.Show(have[0][i])}
		if have[0][i] == (value.Absent{}) { // of a row that a plan has made
			d.Database = "DEFAULT"
		}
		if !r.route.usesClockFor(d.Column) {
			list = append(list, d)
		}
	}
	return list
}

// A suspect is a field, member or element that seems to differ from its row, or can't become one.
type suspect struct {
	key, parkedName string
	item            *rows.Item // nil if it can't become a row
	differences     []Difference
}

// comparePages compares the fields, members or elements of keys with their rows.
func (v *verifier) comparePages(ctx context.Context, keys []string) error {
	toRepair := make(map[string]bool)
	err := unlessEnough(v.engine.eachPreview(ctx, v.route.family[0], keys, func(page *preview) error {
		list := page.rowsOf(v.route)
		if v.o.Sample > 0 {
			list = list[:min(len(list), max(0, v.o.Sample-v.found.Keys))]
		}
		v.found.Keys += len(list)
		suspects, err := v.findSuspects(ctx, list)
		if err != nil {
			return err
		}
		for _, p := range page.parks {
			if p.Table == v.route.name {
				v.found.Keys++
				suspects = append(suspects, suspect{p.mark.Key, p.name(), nil, []Difference{p.difference()}})
			}
		}
		if err := v.judgeSuspects(ctx, suspects, page.cursors, toRepair); err != nil || v.o.Sample == 0 || v.found.Keys < v.o.Sample {
			return err
		}
		return errEnough
	}))
	if err != nil || !v.o.Repair || len(toRepair) == 0 {
		return err
	}
	if err := v.engine.ledger.RequestRewrite(ctx); err != nil {
		return err
	}
	return v.repair(ctx, slices.Sorted(maps.Keys(toRepair)))
}

// findSuspects counts the rows that the table has. It reads the others again, because a worker may be writing them.
func (v *verifier) findSuspects(ctx context.Context, list []Row) (suspects []suspect, err error) {
	for range maxComparisons {
		var differing []Row
		suspects = nil
		if err := v.sink.eachRead(ctx, v.route, v.route.table, list, func(row *Row, have [][]any) {
			if differences := v.compareRow(row, have); differences != nil {
				differing, suspects = append(differing, *row), append(suspects, suspect{row.mark.Key, row.name(), row.item, differences})
			}
		}); err != nil {
			return nil, err
		}
		list = differing
	}
	return suspects, nil
}

// judgeSuspects counts as differences the suspects that are neither parked nor marked, and have not changed since
// they were read at their cursors.
func (v *verifier) judgeSuspects(ctx context.Context, suspects []suspect, cursors map[string]string, toRepair map[string]bool) error {
	if len(suspects) == 0 {
		return nil
	}
	keys, names := make([]string, len(suspects)), make([]string, len(suspects))
	for i, s := range suspects {
		keys[i], names[i] = s.key, s.parkedName
	}
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	states, err := v.engine.ledger.KeyStates(ctx, keys)
	if err != nil {
		return err
	}
	parked, err := v.engine.ledger.GetParked(ctx, names)
	if err != nil {
		return err
	}
	isParked := make(map[string]bool)
	for _, p := range parked {
		isParked[ledger.ParkedName(p.Key, p.Entry)] = true
	}
	hasChanged, err := v.readAgain(ctx, keys, cursors)
	if err != nil {
		return err
	}
	for _, s := range suspects {
		count := &v.found.Differ
		switch i, _ := slices.BinarySearch(keys, s.key); {
		case isParked[s.parkedName]:
			v.found.Parked++
			continue
		case states[i].Marked, s.item != nil && hasChanged(s.item):
			v.found.Pending++
			continue
		case s.item == nil:
			count = &v.found.Unreadable
		}
		*count++
		v.note(s.differences...)
		toRepair[s.key] = true
	}
	return nil
}

// readAgain reads one page of each key, and returns a function that tells whether an item has another value there.
func (v *verifier) readAgain(ctx context.Context, keys []string, cursors map[string]string) (hasChanged func(*rows.Item) bool, err error) {
	contents := make(map[uint64]uint64)
	for len(keys) > 0 {
		pages, err := v.engine.redis.ReadItems(ctx, v.route.mapper.Type, keys, cursors)
		if err != nil {
			return nil, err
		}
		for _, page := range pages {
			for i := range page.Items {
				place, content := page.Items[i].Hashes()
				contents[place] = content
			}
		}
		keys = keys[len(pages):]
	}
	return func(it *rows.Item) bool {
		place, content := it.Hashes()
		now, isFound := contents[place]
		return isFound && now != content
	}, nil
}
