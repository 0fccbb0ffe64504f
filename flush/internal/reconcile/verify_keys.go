package reconcile

import (
	"context"
	"hash/maphash"
	"maps"
	"slices"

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
// A Redis key might differ from its row just because the worker is about to flush it. To rule that out:
//
//  1. Compare the keys with their rows. Each comparison is called a round.
//  2. Of the keys that differ, count the dirty ones as pending.
//  3. Run another round for the rest. A key that still differs in the same way becomes a finding.
func (v *verifier) verifyWholeKeys(ctx context.Context, keys []string) error {
	v.result.Keys += len(keys)

	before, err := v.verifyFirstRounds(ctx, keys)
	if err != nil || len(before) == 0 {
		return err
	}

	isDirty, err := v.findDirty(ctx, before.keys())
	if err != nil {
		return err
	}
	clean := slices.DeleteFunc(before.keys(), func(key string) bool { return isDirty[key] })
	v.result.Pending += len(before) - len(clean)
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

// firstRounds is the number of rounds in step 1. One isn't enough, because a key appears to differ if it is written
// between the Redis read and the database read.
const firstRounds = 2

// verifyFirstRounds returns the keys that differ in every one of the first rounds, and counts the others.
func (v *verifier) verifyFirstRounds(ctx context.Context, keys []string) (mismatches keyMismatches, err error) {
	for range firstRounds {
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

// recordConfirmed adds a finding for each key that differed in the same way in both rounds. The other keys
// changed in between, so they count as pending.
func (v *verifier) recordConfirmed(before, after keyMismatches) {
	for _, key := range after.keys() {
		m := after[key]
		if !m.isSameAs(before[key]) {
			v.result.Pending++
			continue
		}
		f := v.addFinding(key, m.differences...)
		f.firstEntry = m.firstEntry

		// The whole key counts once, however many of its values differ.
		if m.hasWrongRow {
			f.differ++
		} else {
			f.unreadable++
		}
	}
}

// A keyMismatch describes how a Redis key differs from its rows.
type keyMismatch struct {
	differences []Difference // examples, up to VerifyOptions.Differences
	hasWrongRow bool         // false for a stream whose only mismatches are unreadable entries
	firstEntry  string       // for a stream: the first missing, incorrect or unreadable entry
	valuesHash  uint64       // for other types: an order-independent hash of the Redis values that differ
}

// isSameAs reports whether two rounds saw the same mismatch.
func (m *keyMismatch) isSameAs(other *keyMismatch) bool {
	return m.firstEntry == other.firstEntry && m.valuesHash == other.valuesHash
}

// keyMismatches holds the result of one round, by Redis key.
type keyMismatches map[string]*keyMismatch

func (all keyMismatches) keys() []string { return slices.Sorted(maps.Keys(all)) }

// add adds the differences of an entry or value to the mismatch of its Redis key.
func (all keyMismatches) add(found *entryMismatch, maxExamples int) {
	m := all[found.key]
	if m == nil {
		m = &keyMismatch{firstEntry: found.entry}
		all[found.key] = m
	}
	if !found.isUnreadable() {
		m.hasWrongRow = true
	}

	room := maxExamples - len(m.differences)
	m.differences = append(m.differences, lists.Head(found.differences, room)...)

	// A stream's mismatch is identified by its first wrong entry, and needs no hash.
	if m.firstEntry != "" {
		return
	}
	for _, d := range found.differences {
		m.valuesHash += hashPair(d.Column, d.Redis)
	}
}

// mismatchSeed is shared by all rounds, so that equal values always have equal hashes.
var mismatchSeed = maphash.MakeSeed()

func hashPair(name, text string) uint64 {
	return maphash.Comparable(mismatchSeed, [2]string{name, text})
}
