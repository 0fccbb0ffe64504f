package reconcile

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// firstComparisons is how many times a key is compared before checking whether it is dirty. A key that is written
// between the Redis read and the database read appears to differ once.
const firstComparisons = 2

// recordFindings compares keys with their rows, and adds to v.findings. It counts entries if the mapping is read in
// pages, and otherwise keys.
func (v *verifier) recordFindings(ctx context.Context, keys []string) error {
	if v.route.DeletesEntries {
		if err := v.verifySurplus(ctx, keys); err != nil {
			return err
		}
	}
	if v.route.IsPaged {
		return v.verifyPages(ctx, keys)
	}
	return v.verifyWholeKeys(ctx, keys)
}

// verifyWholeKeys compares keys that aren't read in pages.
//
// A single comparison may see a change that the worker is about to write. So a difference counts only if it is seen
// both before and after a moment at which its key isn't dirty.
func (v *verifier) verifyWholeKeys(ctx context.Context, keys []string) error {
	v.result.Keys += len(keys)
	var before map[string]*keyMismatch
	for range firstComparisons {
		var err error
		before, err = v.verifyRound(ctx, keys)
		if err != nil {
			return err
		}
		if len(before) == 0 {
			return nil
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
	after, err := v.verifyRound(ctx, unmarked)
	if err != nil {
		return err
	}
	v.reportPersistent(before, after)
	return nil
}

// reportPersistent adds a finding for each key that differed in the same way in both comparisons. The other keys
// changed in between, so they count as pending.
func (v *verifier) reportPersistent(before, after map[string]*keyMismatch) {
	for _, key := range slices.Sorted(maps.Keys(after)) {
		m := after[key]
		if !m.isSameAs(before[key]) {
			v.result.Pending++
			continue
		}
		f := v.addFinding(key, m.differences...)
		f.differ++
		f.firstEntry = m.firstEntry
	}
}

// A keyMismatch describes how a Redis key differs from its rows.
type keyMismatch struct {
	differences []Difference // examples, up to VerifyOptions.Differences
	firstEntry  string       // for a stream: the first missing or incorrect entry
	valuesHash  uint64       // for other types: an order-independent hash of the Redis values that differ
}

// isSameAs reports whether two comparisons saw the same mismatch.
func (m *keyMismatch) isSameAs(other *keyMismatch) bool {
	return m.firstEntry == other.firstEntry && m.valuesHash == other.valuesHash
}

// mismatchSeed is shared by all comparisons, so that equal values always have equal hashes.
var mismatchSeed = maphash.MakeSeed()

// add adds the differences of a row, and keeps at most limit.
func (m *keyMismatch) add(list []Difference, limit int) {
	m.differences = append(m.differences, lists.Head(list, limit-len(m.differences))...)
	if m.firstEntry != "" { // a stream's mismatch is identified by that entry, and needs no hash
		return
	}
	for _, d := range list {
		m.valuesHash += maphash.Comparable(mismatchSeed, [2]string{d.Column, d.Redis})
	}
}

// verifyRound compares keys with their rows, and returns the mismatches by key. It records the outcome of all other
// keys, so the caller must pass only the mismatches to a later round.
func (v *verifier) verifyRound(ctx context.Context, names []string) (map[string]*keyMismatch, error) {
	parsed := &batch.Batch{} // its Parks collect the keys that can't be converted to rows
	keys, err := v.tallyKeyStates(ctx, names, parsed)
	if err != nil {
		return nil, err
	}
	mismatches := make(map[string]*keyMismatch)
	if v.route.Mapper.Type == rows.Stream {
		err = v.verifyStreams(ctx, keys, mismatches)
	} else {
		err = v.previewValues(ctx, v.route, keys, func(read *preview) error {
			parsed.Parks = append(parsed.Parks, read.Parks...)
			return v.collectMismatches(ctx, read.Changes, mismatches)
		})
	}
	if err != nil {
		return nil, err
	}
	if err := v.reportUnreadable(ctx, parsed.Parks); err != nil {
		return nil, err
	}
	return mismatches, nil
}

// verifyStreams checks that the table has every entry of the streams. Extra rows are expected, because trimming a
// stream doesn't delete rows.
func (v *verifier) verifyStreams(ctx context.Context, keys []batch.DirtyKey, mismatches map[string]*keyMismatch) error {
	for _, key := range keys {
		err := v.previewStream(ctx, v.route, key, func(read *preview) error {
			return v.collectMismatches(ctx, read.Changes, mismatches)
		})
		if err != nil {
			return err
		}
		if mismatches[key.Key] == nil {
			v.result.Same++
		}
	}
	return nil
}

// collectMismatches adds the rows that differ from the table to mismatches, and counts the others.
func (v *verifier) collectMismatches(ctx context.Context, changes []batch.Change, mismatches map[string]*keyMismatch) error {
	changes = v.tallyDropped(ctx, changes)
	return v.eachStored(ctx, v.route.Table, changes, func(change *batch.Change, stored [][]any) {
		differences := compareRows(change, stored, v.expect)
		if differences == nil {
			if v.route.Mapper.Type != rows.Stream { // a stream is counted once, not per entry
				v.countSame(stored)
			}
			return
		}
		key := change.Mark.Key
		if mismatches[key] == nil {
			mismatches[key] = &keyMismatch{firstEntry: change.Entry}
		}
		mismatches[key].add(differences, v.opts.Differences)
	})
}

// tallyKeyStates returns the keys whose rows should be up to date, and counts the dirty and parked ones. Streams are
// always compared, because most of their entries predate the mark. A key whose name can't be converted to column values
// is added to parsed.Parks instead.
func (v *verifier) tallyKeyStates(ctx context.Context, names []string, parsed *batch.Batch) (keys []batch.DirtyKey, err error) {
	states, err := v.keyStates(ctx, names)
	if err != nil {
		return nil, err
	}
	isStream := v.route.Mapper.Type == rows.Stream
	for i, state := range states {
		switch {
		case state.Marked && !isStream:
			v.result.Pending++
		case state.Parked && !isStream:
			v.result.Parked++
		case state.Exists: // it may have been deleted since the walk
			parts, _ := v.route.Match(names[i]) // the walk only returns keys that match
			key, ok := parsed.ParseKey(v.route, ledger.Mark{Key: names[i]}, parts)
			if ok {
				keys = append(keys, key)
			}
		}
	}
	return keys, nil
}

// reportUnreadable reports keys that can't be converted to rows, unless they have become dirty or parked in the
// meantime.
func (v *verifier) reportUnreadable(ctx context.Context, unreadable []batch.Parking) error {
	keys := lists.Map(unreadable, func(p batch.Parking) string { return p.Mark.Key })
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return err
	}
	for i, state := range states {
		switch {
		case state.Marked:
			v.result.Pending++
		case state.Parked:
			v.result.Parked++
		default:
			f := v.addFinding(keys[i], describeParking(&unreadable[i]))
			f.unreadable++
		}
	}
	return nil
}
