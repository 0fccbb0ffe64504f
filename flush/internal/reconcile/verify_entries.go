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

// A entryMismatch is a field, member or element that seems to differ from its row, or can't become one.
type entryMismatch struct {
	key, parkedName string
	row             *batch.Row // nil if it can't become one
	differences     []Difference
}

// comparePages compares the fields, members or elements of keys with their rows.
func (v *verifier) comparePages(ctx context.Context, keys []string) error {
	return ignoreStop(v.eachPreview(ctx, v.route.Family[0], keys, func(page *preview) error {
		list := page.rowsOf(v.route)
		if v.opts.Sample > 0 {
			list = list[:min(len(list), max(0, v.opts.Sample-v.result.Keys))]
		}
		v.result.Keys += len(list)
		mismatches, err := v.findEntryMismatches(ctx, list)
		if err != nil {
			return err
		}
		for _, p := range page.Parks {
			if p.Table == v.route.Name {
				v.result.Keys++
				mismatches = append(mismatches, entryMismatch{p.Mark.Key, p.Name(), nil, []Difference{describeParking(&p)}})
			}
		}
		if err := v.recheckMismatches(ctx, mismatches, page.cursors); err != nil || v.opts.Sample == 0 || v.result.Keys < v.opts.Sample {
			return err
		}
		return errStopWalk
	}))
}

// findEntryMismatches counts the rows that the table has, and returns the others.
func (v *verifier) findEntryMismatches(ctx context.Context, list []batch.Row) (mismatches []entryMismatch, err error) {
	err = v.eachStored(ctx, v.route.Table, v.withoutDropped(ctx, list), func(row *batch.Row, stored [][]any) {
		differences := compareRows(row, stored, v.expect)
		if differences == nil {
			v.countSame(stored)
			return
		}
		mismatches = append(mismatches, entryMismatch{row.Mark.Key, row.Name(), row, differences})
	})
	return mismatches, err
}

// stillMismatched compares the rows of mismatches again, and returns those that still differ or have no row.
func (v *verifier) stillMismatched(ctx context.Context, mismatches []entryMismatch) ([]entryMismatch, error) {
	var list []batch.Row
	var unreadable []entryMismatch
	for _, m := range mismatches {
		if m.row == nil {
			unreadable = append(unreadable, m)
		} else {
			list = append(list, *m.row)
		}
	}
	differing, err := v.findEntryMismatches(ctx, list)
	return append(differing, unreadable...), err
}

// recheckMismatches counts as differences the mismatches that are neither parked nor marked, and have not changed since
// they were read at their cursors.
func (v *verifier) recheckMismatches(ctx context.Context, mismatches []entryMismatch, cursors map[string]string) error {
	if len(mismatches) == 0 {
		return nil
	}
	keys := lists.Map(mismatches, func(m entryMismatch) string { return m.key })
	names := lists.Map(mismatches, func(m entryMismatch) string { return m.parkedName })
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
	mismatches, err = v.stillMismatched(ctx, mismatches) // the worker may have written them before the look at the marks
	if err != nil {
		return err
	}
	hasChanged, err := v.rereadPages(ctx, keys, cursors)
	if err != nil {
		return err
	}
	for _, m := range mismatches {
		switch i, _ := slices.BinarySearch(keys, m.key); {
		case isParked[m.parkedName]:
			v.result.Parked++
		case states[i].Marked, m.row != nil && hasChanged(m.row.Item):
			v.result.Pending++
		case m.row == nil:
			v.addFinding(m.key, m.differences...).unreadable++
		default:
			v.addFinding(m.key, m.differences...).differ++
		}
	}
	return nil
}

// rereadPages reads one page of each key, and returns a function that tells whether an item has another value there.
func (v *verifier) rereadPages(ctx context.Context, keys []string, cursors map[string]string) (hasChanged func(*rows.Item) bool, err error) {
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
