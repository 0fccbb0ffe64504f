package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// If a mapping flushes each field, member or element separately, its Redis keys are verified one page of entries at a
// time, and result.Keys counts entries. Those that match their rows are counted immediately. The others may just have
// been changed or flushed, so recheckMismatches reads both sides again before it records a finding.

// An entryMismatch is an entry or a whole value that appears to differ from its row, or can't be converted to one.
type entryMismatch struct {
	key         string        // the Redis key
	entry       string        // the ID or escaped name of the entry; "" for a whole value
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
	if v.opts.isSampling() {
		changes = lists.Head(changes, v.roomInSample())
	}
	v.result.Keys += len(changes)
	differing, err := v.tallyEntries(ctx, changes)
	if err != nil {
		return err
	}

	unreadable := v.unreadableEntries(page)
	v.result.Keys += len(unreadable)

	if err := v.recheckMismatches(ctx, differing, unreadable, page.cursors); err != nil {
		return err
	}
	if v.opts.isSampling() && v.roomInSample() == 0 {
		return errStopWalk
	}
	return nil
}

// roomInSample returns how many more entries VerifyOptions.Sample allows to be compared.
func (v *verifier) roomInSample() int { return max(0, v.opts.Sample-v.result.Keys) }

// tallyEntries returns the entries that differ from their rows, and counts the others.
func (v *verifier) tallyEntries(ctx context.Context, changes []batch.Change) ([]entryMismatch, error) {
	// An entry that the worker drops for lack of a parent row (a foreign key) has no row to compare.
	changes = v.tallyDropped(ctx, changes)

	var differing []entryMismatch
	err := v.eachStored(ctx, v.route.Table, changes, func(change *batch.Change, stored [][]any) {
		differences := compareRows(change, stored, v.expect)
		if differences == nil {
			v.countSame(stored)
			return
		}
		differing = append(differing, entryMismatch{
			key:         change.Mark.Key,
			entry:       change.Entry,
			parkedName:  change.ParkedName(),
			change:      change,
			differences: differences,
		})
	})
	return differing, err
}

// unreadableEntries returns the mapping's entries in a page that can't be converted to rows.
func (v *verifier) unreadableEntries(page *preview) (unreadable []entryMismatch) {
	for _, parking := range page.Parks {
		if parking.Table != v.route.Name {
			continue
		}
		unreadable = append(unreadable, entryMismatch{
			key:         parking.Mark.Key,
			entry:       parking.Entry,
			parkedName:  parking.Name(),
			differences: []Difference{describeParking(&parking)},
		})
	}
	return unreadable
}

// recheckMismatches turns mismatches into findings, unless they are parked, dirty, or have changed since they were
// read at the given cursors.
func (v *verifier) recheckMismatches(
	ctx context.Context, differing, unreadable []entryMismatch, cursors map[string]string,
) error {
	all := slices.Concat(differing, unreadable)
	if len(all) == 0 {
		return nil
	}
	keys := lists.Distinct(lists.Map(all, func(m entryMismatch) string { return m.key }))
	isDirty, err := v.findDirty(ctx, keys)
	if err != nil {
		return err
	}
	isParked, err := v.findParked(ctx, lists.Map(all, func(m entryMismatch) string { return m.parkedName }))
	if err != nil {
		return err
	}

	// The worker may have written the rows and cleared the marks since the first comparison.
	changes := lists.Map(differing, func(m entryMismatch) batch.Change { return *m.change })
	stillDiffering, err := v.tallyEntries(ctx, changes)
	if err != nil {
		return err
	}

	// The application may have changed the entries, too.
	current, err := v.rereadPages(ctx, keys, cursors)
	if err != nil {
		return err
	}

	for _, m := range append(stillDiffering, unreadable...) {
		v.recordMismatch(&m, isParked, isDirty, current)
	}
	return nil
}

// recordMismatch counts a rechecked mismatch as parked or pending, or else adds it to the findings.
func (v *verifier) recordMismatch(m *entryMismatch, isParked, isDirty map[string]bool, current itemHashes) {
	switch {
	case isParked[m.parkedName]:
		v.result.Parked++
	case isDirty[m.key]:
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

// rereadPages reads one page of each key at its cursor, and hashes the items.
func (v *verifier) rereadPages(
	ctx context.Context, keys []string, cursors map[string]string,
) (itemHashes, error) {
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

		// A read has a byte limit, so it may cover only the first keys.
		keys = keys[len(pages):]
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
