package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A paged key is verified one page at a time. Entries that match their rows are counted immediately. The others may
// just have been changed or flushed, so recheckMismatches reads both sides again before it records a finding.

// An entryMismatch is a field, member or element that appears to differ from its row, or can't be converted to one.
type entryMismatch struct {
	key         string        // the Redis key
	parkedName  string        // the name under which the entry would be parked
	change      *batch.Change // nil if the entry can't be converted
	differences []Difference
}

func (m *entryMismatch) isUnreadable() bool { return m.change == nil }

// verifyPages compares the fields, members or elements of keys with their rows.
func (v *verifier) verifyPages(ctx context.Context, keys []string) error {
	err := v.eachPreview(ctx, v.route.Reader(), keys, func(page *preview) error {
		return v.verifyPage(ctx, page)
	})
	return ignoreStop(err)
}

// verifyPage compares one page of entries. It returns errStopWalk once the sample is complete.
func (v *verifier) verifyPage(ctx context.Context, page *preview) error {
	changes := page.changesOf(v.route)
	if v.opts.Sample > 0 {
		changes = lists.Head(changes, max(0, v.opts.Sample-v.result.Keys))
	}
	v.result.Keys += len(changes)
	mismatches, err := v.tallyEntries(ctx, changes)
	if err != nil {
		return err
	}
	for _, p := range page.Parks {
		if p.Table != v.route.Name {
			continue
		}
		v.result.Keys++
		mismatches = append(mismatches, entryMismatch{
			key:         p.Mark.Key,
			parkedName:  p.Name(),
			differences: []Difference{describeParking(&p)},
		})
	}
	if err := v.recheckMismatches(ctx, mismatches, page.cursors); err != nil {
		return err
	}
	if v.opts.Sample > 0 && v.result.Keys >= v.opts.Sample {
		return errStopWalk
	}
	return nil
}

// tallyEntries returns the entries that differ from their rows, and counts the others.
func (v *verifier) tallyEntries(ctx context.Context, changes []batch.Change) (mismatches []entryMismatch, err error) {
	err = v.eachStored(ctx, v.route.Table, v.tallyDropped(ctx, changes), func(change *batch.Change, stored [][]any) {
		differences := compareRows(change, stored, v.expect)
		if differences == nil {
			v.countSame(stored)
			return
		}
		mismatches = append(mismatches, entryMismatch{key: change.Mark.Key, parkedName: change.ParkedName(), change: change, differences: differences})
	})
	return mismatches, err
}

// stillMismatched reads the rows again, and returns the entries that still differ or can't be converted.
func (v *verifier) stillMismatched(ctx context.Context, mismatches []entryMismatch) ([]entryMismatch, error) {
	var changes []batch.Change
	var unreadable []entryMismatch
	for _, m := range mismatches {
		if m.isUnreadable() {
			unreadable = append(unreadable, m)
		} else {
			changes = append(changes, *m.change)
		}
	}
	differing, err := v.tallyEntries(ctx, changes)
	if err != nil {
		return nil, err
	}
	return append(differing, unreadable...), nil
}

// recheckMismatches turns mismatches into findings, unless they are parked, dirty, or have changed since they were
// read at the given cursors.
func (v *verifier) recheckMismatches(ctx context.Context, mismatches []entryMismatch, cursors map[string]string) error {
	if len(mismatches) == 0 {
		return nil
	}
	keys := lists.Distinct(lists.Map(mismatches, func(m entryMismatch) string { return m.key }))
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return err
	}
	names := lists.Map(mismatches, func(m entryMismatch) string { return m.parkedName })
	parked, err := v.findParked(ctx, names)
	if err != nil {
		return err
	}
	// The worker may have written the rows and cleared the marks since the first comparison.
	mismatches, err = v.stillMismatched(ctx, mismatches)
	if err != nil {
		return err
	}
	current, err := v.rereadPages(ctx, keys, cursors)
	if err != nil {
		return err
	}
	for _, m := range mismatches {
		keyIndex, _ := slices.BinarySearch(keys, m.key) // lists.Distinct has sorted the keys
		switch {
		case parked[m.parkedName]:
			v.result.Parked++
		case states[keyIndex].Marked:
			v.result.Pending++
		case m.isUnreadable():
			f := v.addFinding(m.key, m.differences...)
			f.unreadable++
		case current.hasChanged(m.change.Item):
			v.result.Pending++
		default:
			f := v.addFinding(m.key, m.differences...)
			f.differ++
		}
	}
	return nil
}

// rereadPages reads one page of each key at its cursor, and hashes the items.
func (v *verifier) rereadPages(ctx context.Context, keys []string, cursors map[string]string) (itemHashes, error) {
	hashes := make(itemHashes)
	var reader source.PageReader
	for len(keys) > 0 {
		pages, err := reader.Read(ctx, v.Job.Redis, v.route.Mapper.Type, keys, cursors)
		if err != nil {
			return nil, err
		}
		for _, page := range pages {
			for i := range page.Items {
				location, valueHash := page.Items[i].Hashes()
				hashes[location] = valueHash
			}
		}
		keys = keys[len(pages):] // a read has a byte limit, so it may cover only the first keys
	}
	return hashes, nil
}

// itemHashes maps the hash of an item's location to the hash of its value.
type itemHashes map[uint64]uint64

// hasChanged reports whether the item is present with a different value.
func (h itemHashes) hasChanged(it *rows.Item) bool {
	location, valueHash := it.Hashes()
	current, found := h[location]
	return found && current != valueHash
}
