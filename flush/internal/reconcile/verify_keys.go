package reconcile

import (
	"cmp"
	"context"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// firstComparisons is how often a key is compared before the look at its mark. A key that is written between the
// reads of Redis and of the database seems to differ once.
const firstComparisons = 2

// findDifferences compares keys with their rows, and adds to the findings. It counts whole keys, unless they are read in pages.
//
// A difference counts if it is found before and after a moment in which its key has no mark. Only then has the worker
// had its turn: a comparison alone can find a change that is written a moment later.
func (v *verifier) findDifferences(ctx context.Context, keys []string) error {
	if v.route.DeletesEntries {
		if err := v.compareSurplus(ctx, keys); err != nil {
			return err
		}
	}
	if v.route.IsPaged {
		return v.comparePages(ctx, keys)
	}
	v.result.Keys += len(keys)
	var before map[string]*keyMismatch
	for range firstComparisons {
		var err error
		before, err = v.compareOnce(ctx, keys)
		if err != nil || len(before) == 0 {
			return err
		}
		keys = slices.Sorted(maps.Keys(before))
	}
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return err
	}
	var unmarked []string
	for i, key := range keys {
		if !states[i].Marked {
			unmarked = append(unmarked, key)
		}
	}
	v.result.Pending += len(keys) - len(unmarked)
	if len(unmarked) == 0 {
		return nil
	}
	after, err := v.compareOnce(ctx, unmarked)
	v.reportPersistent(before, after)
	return err
}

// reportPersistent reports the keys that have differed in the same way in two comparisons. The others have changed meanwhile.
func (v *verifier) reportPersistent(before, after map[string]*keyMismatch) {
	for _, key := range slices.Sorted(maps.Keys(after)) {
		m := after[key]
		if m.firstEntry != before[key].firstEntry || m.valuesHash != before[key].valuesHash {
			v.result.Pending++
			continue
		}
		f := v.addFinding(key, m.differences...)
		f.differ++
		f.firstEntry = m.firstEntry
	}
}

// A keyMismatch is what differs between a key and its rows.
type keyMismatch struct {
	differences []Difference // some of them
	firstEntry  string       // of a stream, the first one that is missing or wrong
	valuesHash  uint64       // of another key, stands for what Redis has in all differences, in any order
}

var mismatchSeed = maphash.MakeSeed()

// add adds the differences of a row, and keeps at most limit.
func (m *keyMismatch) add(list []Difference, limit int) {
	m.differences = append(m.differences, list[:min(len(list), limit-len(m.differences))]...)
	if m.firstEntry != "" {
		return
	}
	for _, d := range list {
		m.valuesHash += maphash.Comparable(mismatchSeed, [2]string{d.Column, d.Redis})
	}
}

// compareOnce compares keys with their rows, and returns those that differ. Of a stream, it only checks that the table
// has the entries: those that were trimmed stay there.
func (v *verifier) compareOnce(ctx context.Context, names []string) (map[string]*keyMismatch, error) {
	r, parsed := v.route, &batch.Batch{}
	keys, err := v.selectSettled(ctx, names, parsed)
	if err != nil {
		return nil, err
	}
	isStream, differ := r.Mapper.Type == rows.Stream, make(map[string]*keyMismatch)
	compare := func(read *preview) error {
		if !isStream {
			parsed.Parks = append(parsed.Parks, read.Parks...)
		}
		return v.eachStored(ctx, r.Table, v.withoutDropped(ctx, read.Rows), func(row *batch.Row, stored [][]any) {
			list := compareRows(row, stored, v.expect)
			if list == nil && !isStream {
				v.countSame(stored)
			} else if list != nil {
				m := cmp.Or(differ[row.Mark.Key], &keyMismatch{firstEntry: row.Entry})
				m.add(list, v.opts.Differences)
				differ[row.Mark.Key] = m
			}
		})
	}
	if !isStream {
		err = v.previewValues(ctx, r, keys, compare)
	}
	for i := 0; isStream && err == nil && i < len(keys); i++ {
		err = v.previewStream(ctx, r, keys[i], compare)
		if differ[keys[i].Key] == nil {
			v.result.Same++
		}
	}
	if err != nil {
		return nil, err
	}
	return differ, v.reportUnreadable(ctx, parsed.Parks)
}

// selectSettled returns the keys that should have their rows now, and counts those that are marked or parked. A
// stream is compared all the same, because most of its entries are older than its mark.
func (v *verifier) selectSettled(ctx context.Context, names []string, parsed *batch.Batch) (keys []batch.Key, err error) {
	states, err := v.keyStates(ctx, names)
	isStream := v.route.Mapper.Type == rows.Stream
	for i, state := range states {
		switch {
		case state.Marked && !isStream:
			v.result.Pending++
		case state.Parked && !isStream:
			v.result.Parked++
		case state.Exists: // it may have been deleted since the walk
			parts, _ := v.route.Match(names[i])
			if key, ok := parsed.ParseKey(v.route, ledger.Mark{Key: names[i]}, parts); ok {
				keys = append(keys, key)
			}
		}
	}
	return keys, err
}

// reportUnreadable reports keys whose value can't become a row, unless they have got it since the look at their marks.
func (v *verifier) reportUnreadable(ctx context.Context, unreadable []batch.Parking) error {
	states, err := v.keyStates(ctx, lists.Map(unreadable, func(p batch.Parking) string { return p.Mark.Key }))
	for i, state := range states {
		switch {
		case state.Marked:
			v.result.Pending++
		case state.Parked:
			v.result.Parked++
		default:
			v.addFinding(unreadable[i].Mark.Key, describeParking(&unreadable[i])).unreadable++
		}
	}
	return err
}
