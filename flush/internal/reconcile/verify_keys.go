package reconcile

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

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
// both before and after a moment at which its key isn't dirty. Each step counts the keys whose outcome it knows,
// and passes on the rest.
func (v *verifier) verifyWholeKeys(ctx context.Context, keys []string) error {
	v.result.Keys += len(keys)

	before, err := v.verifyFirstRounds(ctx, keys)
	if err != nil {
		return err
	}
	if len(before) == 0 {
		return nil
	}

	clean, err := v.tallyDirty(ctx, before.keys())
	if err != nil {
		return err
	}
	if len(clean) == 0 {
		return nil
	}

	after, err := v.verifyRound(ctx, clean)
	if err != nil {
		return err
	}
	v.recordConfirmed(before, after)
	return nil
}

// firstComparisons is how many times a key is compared before checking whether it is dirty. A key that is written
// between the Redis read and the database read appears to differ once.
const firstComparisons = 2

// verifyFirstRounds returns the keys that differ in each of the first comparisons.
func (v *verifier) verifyFirstRounds(ctx context.Context, keys []string) (mismatches keyMismatches, err error) {
	for range firstComparisons {
		mismatches, err = v.verifyRound(ctx, keys)
		if err != nil {
			return nil, err
		}
		if len(mismatches) == 0 {
			break
		}
		keys = mismatches.keys()
	}
	return mismatches, nil
}

// tallyDirty counts the dirty keys as pending, and returns the others.
func (v *verifier) tallyDirty(ctx context.Context, keys []string) (clean []string, err error) {
	states, err := v.keyStates(ctx, keys)
	if err != nil {
		return nil, err
	}

	for i, key := range keys {
		if states[i].Marked {
			v.result.Pending++
		} else {
			clean = append(clean, key)
		}
	}
	return clean, nil
}

// recordConfirmed adds a finding for each key that differed in the same way in both comparisons. The other keys
// changed in between, so they count as pending.
func (v *verifier) recordConfirmed(before, after keyMismatches) {
	for _, key := range after.keys() {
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

// keyMismatches holds the result of one comparison, by Redis key.
type keyMismatches map[string]*keyMismatch

func (all keyMismatches) keys() []string { return slices.Sorted(maps.Keys(all)) }

// add adds the differences of a change to the mismatch of its Redis key.
func (all keyMismatches) add(change *batch.Change, differences []Difference, maxExamples int) {
	m := all[change.Mark.Key]
	if m == nil {
		m = &keyMismatch{firstEntry: change.Entry}
		all[change.Mark.Key] = m
	}

	room := maxExamples - len(m.differences)
	m.differences = append(m.differences, lists.Head(differences, room)...)

	// A stream's mismatch is identified by its first wrong entry, and needs no hash.
	if m.firstEntry != "" {
		return
	}
	for _, d := range differences {
		m.valuesHash += hashPair(d.Column, d.Redis)
	}
}

// mismatchSeed is shared by all comparisons, so that equal values always have equal hashes.
var mismatchSeed = maphash.MakeSeed()

func hashPair(name, text string) uint64 {
	return maphash.Comparable(mismatchSeed, [2]string{name, text})
}

// A keyRound is one comparison of some whole Redis keys with their rows. verifyWholeKeys runs several rounds,
// each with the keys that differed in the previous one.
type keyRound struct {
	*verifier
	mismatches keyMismatches
	unreadable []batch.Parking // the keys whose name or value can't be converted to a row
}

// verifyRound compares keys with their rows, and returns the mismatches. It records the outcome of all other
// keys, so the caller must pass only the mismatches to a later round.
func (v *verifier) verifyRound(ctx context.Context, names []string) (keyMismatches, error) {
	names, err := v.tallyKeyStates(ctx, names)
	if err != nil {
		return nil, err
	}
	keys, invalid := v.parseKeys(names)

	round := keyRound{
		verifier:   v,
		mismatches: make(keyMismatches),
		unreadable: invalid,
	}
	if v.isStream() {
		err = round.compareStreams(ctx, keys)
	} else {
		err = round.compareValues(ctx, keys)
	}
	if err != nil {
		return nil, err
	}

	if err := v.reportUnreadable(ctx, round.unreadable); err != nil {
		return nil, err
	}
	return round.mismatches, nil
}

// tallyKeyStates counts the dirty and the parked keys. It returns the others, unless they have been deleted since
// the walk. A stream is compared even if it is dirty or parked, because most of its entries predate that.
func (v *verifier) tallyKeyStates(ctx context.Context, names []string) ([]string, error) {
	states, err := v.keyStates(ctx, names)
	if err != nil {
		return nil, err
	}

	toCompare := make([]string, 0, len(names))
	for i, state := range states {
		switch {
		case state.Marked && !v.isStream():
			v.result.Pending++
		case state.Parked && !v.isStream():
			v.result.Parked++
		case state.Exists:
			toCompare = append(toCompare, names[i])
		}
	}
	return toCompare, nil
}

// parseKeys converts the placeholders in the names of the mapping's Redis keys to column values.
func (v *verifier) parseKeys(names []string) (valid []batch.DirtyKey, invalid []batch.Parking) {
	var scratch batch.Batch
	for _, name := range names {
		placeholders, _ := v.route.Match(name)
		if key, ok := scratch.ParseKey(v.route, ledger.Mark{Key: name}, placeholders); ok {
			valid = append(valid, key)
		}
	}
	return valid, scratch.Parks
}

// compareStreams checks that the table has every entry of the streams. Extra rows are expected, because trimming
// a stream doesn't delete rows.
func (r *keyRound) compareStreams(ctx context.Context, keys []batch.DirtyKey) error {
	for _, key := range keys {
		err := r.previewStream(ctx, r.route, key, func(page *preview) error {
			return r.compareChanges(ctx, page.Changes)
		})
		if err != nil {
			return err
		}
		if r.mismatches[key.Key] == nil {
			r.result.Same++
		}
	}
	return nil
}

// compareValues compares Redis keys of any other type.
func (r *keyRound) compareValues(ctx context.Context, keys []batch.DirtyKey) error {
	return r.previewValues(ctx, r.route, keys, func(page *preview) error {
		r.unreadable = append(r.unreadable, page.Parks...)
		return r.compareChanges(ctx, page.Changes)
	})
}

// compareChanges adds the changes that differ from their stored rows to r.mismatches, and counts the others.
func (r *keyRound) compareChanges(ctx context.Context, changes []batch.Change) error {
	changes = r.tallyDropped(ctx, changes)
	return r.eachStored(ctx, r.route.Table, changes, func(change *batch.Change, stored [][]any) {
		if differences := compareRows(change, stored, r.expect); differences != nil {
			r.mismatches.add(change, differences, r.opts.Differences)
			return
		}
		// A stream has a change for each entry, but compareStreams counts it only once.
		if !r.isStream() {
			r.countSame(stored)
		}
	})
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
