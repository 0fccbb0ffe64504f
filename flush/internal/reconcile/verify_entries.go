package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A suspect is a field, member or element that seems to differ from its row, or can't become one.
type suspect struct {
	key, parkedName string
	row             *batch.Row // nil if it can't become one
	differences     []Difference
}

// comparePages compares the fields, members or elements of keys with their rows.
func (v *verifier) comparePages(ctx context.Context, keys []string) error {
	return unlessEnough(v.eachPreview(ctx, v.route.Family[0], keys, func(page *preview) error {
		list := page.rowsOf(v.route)
		if v.o.Sample > 0 {
			list = list[:min(len(list), max(0, v.o.Sample-v.found.Keys))]
		}
		v.found.Keys += len(list)
		suspects, err := v.findSuspects(ctx, list)
		if err != nil {
			return err
		}
		for _, p := range page.Parks {
			if p.Table == v.route.Name {
				v.found.Keys++
				suspects = append(suspects, suspect{p.Mark.Key, p.Name(), nil, []Difference{describeParking(&p)}})
			}
		}
		if err := v.judgeSuspects(ctx, suspects, page.cursors); err != nil || v.o.Sample == 0 || v.found.Keys < v.o.Sample {
			return err
		}
		return errEnough
	}))
}

// findSuspects counts the rows that the table has, and returns the others.
func (v *verifier) findSuspects(ctx context.Context, list []batch.Row) (suspects []suspect, err error) {
	err = v.eachStored(ctx, v.route.Table, v.withoutDropped(ctx, list), func(row *batch.Row, stored [][]any) {
		differences := compareRows(row, stored, v.expect)
		if differences == nil {
			v.countSame(stored)
			return
		}
		suspects = append(suspects, suspect{row.Mark.Key, row.Name(), row, differences})
	})
	return suspects, err
}

// keepSuspects compares the rows of suspects again, and returns those that still differ or have no row.
func (v *verifier) keepSuspects(ctx context.Context, suspects []suspect) ([]suspect, error) {
	var list []batch.Row
	var unreadable []suspect
	for _, s := range suspects {
		if s.row == nil {
			unreadable = append(unreadable, s)
		} else {
			list = append(list, *s.row)
		}
	}
	differing, err := v.findSuspects(ctx, list)
	return append(differing, unreadable...), err
}

// judgeSuspects counts as differences the suspects that are neither parked nor marked, and have not changed since
// they were read at their cursors.
func (v *verifier) judgeSuspects(ctx context.Context, suspects []suspect, cursors map[string]string) error {
	if len(suspects) == 0 {
		return nil
	}
	keys := lists.Map(suspects, func(s suspect) string { return s.key })
	names := lists.Map(suspects, func(s suspect) string { return s.parkedName })
	keys = slices.Compact(slices.Sorted(slices.Values(keys)))
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return err
	}
	parked, err := v.Job.Ledger.GetParked(ctx, names)
	if err != nil {
		return err
	}
	isParked := make(map[string]bool)
	for _, p := range parked {
		isParked[ledger.ParkedName(p.Key, p.Entry)] = true
	}
	suspects, err = v.keepSuspects(ctx, suspects) // the worker may have written them before the look at the marks
	if err != nil {
		return err
	}
	hasChanged, err := v.readAgain(ctx, keys, cursors)
	if err != nil {
		return err
	}
	for _, s := range suspects {
		switch i, _ := slices.BinarySearch(keys, s.key); {
		case isParked[s.parkedName]:
			v.found.Parked++
		case states[i].Marked, s.row != nil && hasChanged(s.row.Item):
			v.found.Pending++
		case s.row == nil:
			v.addFinding(s.key, s.differences...).unreadable++
		default:
			v.addFinding(s.key, s.differences...).differ++
		}
	}
	return nil
}

// readAgain reads one page of each key, and returns a function that tells whether an item has another value there.
func (v *verifier) readAgain(ctx context.Context, keys []string, cursors map[string]string) (hasChanged func(*rows.Item) bool, err error) {
	contents := make(map[uint64]uint64)
	var reader source.PageReader
	for len(keys) > 0 {
		pages, err := reader.Read(ctx, v.Job.Redis, v.route.Mapper.Type, keys, cursors)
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
