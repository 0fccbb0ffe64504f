package reconcile

import (
	"context"
	"math/rand/v2"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// Verify runs while the application and the worker keep writing, so it must confirm each mismatch before reporting it:
//
//  1. Walk the keyspace, and compare whole keys (verify_keys.go) or entries (verify_entries.go) with their rows.
//  2. Count the findings that no pending change explains, and repair them on request (findings.go).
//  3. Page through the table to find rows without a Redis key (verify_keyless_rows.go).

// VerifyOptions holds the fields of flush.VerifyOptions, with their defaults already applied.
type VerifyOptions struct {
	Sample      int     // number of random keys to compare per mapping; 0 means all
	Differences int     // limit on the examples per mapping
	Repair      bool    // mark the keys that differ as dirty
	Deletes     float64 // the fraction of a table's rows that a repair may delete
	Progress    func(Progress)

	Scanned []string // the mappings whose changes a worker finds by itself
}

func (o *VerifyOptions) isSampling() bool { return o.Sample > 0 }

// Verified is the result of verifying one mapping.
type Verified struct {
	Table       string // the mapping's name
	NotCompared string // why the mapping can't be verified

	Keys       int // Redis keys or entries compared
	Rows       int // rows checked for a Redis key
	Same       int // keys that match their rows
	Differ     int // keys that don't match their rows
	Orphans    int // rows without a Redis key
	Pending    int // keys with unflushed changes
	Parked     int // keys in the dead-letter queue
	Unreadable int // keys that can't be converted to rows, but aren't parked
	Dropped    int // keys that the mapping discards because a row is missing

	Repaired  int  // keys marked as dirty
	Deleted   int  // keys marked as deleted
	TooMany   bool // the orphans exceed VerifyOptions.Deletes, so none are deleted
	KeepsRows bool // the mapping never deletes rows, so orphans weren't looked for

	Differences []Difference // examples
}

// A verifier verifies one mapping.
type verifier struct {
	*Reconciler
	route  *route.Route
	opts   VerifyOptions
	result *Verified

	expect   expectation // what compareRows accepts as a match
	findings findings    // covers only the keys that are currently being compared
	activity activity    // cached by isBeingWritten

	deletableKeys []string  // missing Redis keys whose rows a repair may delete
	sample        keySample // the Redis keys to compare, if VerifyOptions.Sample is set
}

func (v *verifier) isStream() bool { return v.route.Mapper.Type == rows.Stream }

// Verify compares the keys of some mappings with their rows, while both may change.
func (rc *Reconciler) Verify(ctx context.Context, routes route.Routes, opts VerifyOptions) ([]Verified, error) {
	if opts.Repair {
		if err := rc.checkRepair(ctx, routes, opts); err != nil {
			return nil, err
		}
	}

	results := make([]Verified, len(routes))
	var verifiers []*verifier
	for i, r := range routes {
		result := &results[i]
		result.Table = r.Name
		result.KeepsRows = !r.OwnsRows && !r.DeletesEntries
		if reason := whyNotComparable(rc.Job.Routes, r); reason != "" {
			result.NotCompared = reason
			continue
		}
		verifiers = append(verifiers, &verifier{
			Reconciler: rc,
			route:      r,
			opts:       opts,
			result:     result,
			expect:     afterFlush,
		})
	}

	if err := rc.walkForVerifiers(ctx, verifiers); err != nil {
		return results, err
	}
	return results, finishVerifiers(ctx, verifiers)
}

// checkRepair refuses a repair that could destroy good rows.
func (rc *Reconciler) checkRepair(ctx context.Context, routes route.Routes, opts VerifyOptions) error {
	// If Redis has lost its data, a repair would overwrite or delete rows that are the only remaining copy.
	emptied, err := rc.Guard.IsEmptied(ctx, rc.Database())
	if emptied {
		// This is conclusive even if another part of the check failed.
		return guard.ErrEmptied
	}
	if err != nil {
		return err
	}

	for _, r := range routes {
		if opts.Deletes > 0 && r.OwnsRows {
			if err := rc.Sink.CheckDeletes(ctx, r); err != nil {
				return err
			}
		}
	}
	return nil
}

// walkForVerifiers walks the keyspace once, and passes each verifier the Redis keys of its mapping.
func (rc *Reconciler) walkForVerifiers(ctx context.Context, verifiers []*verifier) error {
	var routes route.Routes
	for _, v := range verifiers {
		routes = append(routes, v.route)
	}
	readers := routes.Readers()

	restart := func() error {
		for _, v := range verifiers {
			v.reset()
		}
		return nil
	}
	visit := func(readerIndex int, keys []string, walkedShare float64) error {
		for _, v := range verifiers {
			if v.route.Reader() != readers[readerIndex] {
				continue
			}
			if err := v.verifyOrSample(ctx, keys, walkedShare); err != nil {
				return err
			}
		}
		return nil
	}
	return rc.Job.WalkKeysWith(ctx, readers, job.WalkOptions{Restart: restart}, visit)
}

// reset discards the counts when the walk restarts. Repairs have already happened, so they stay counted.
func (v *verifier) reset() {
	*v.result = Verified{
		Table:     v.result.Table,
		KeepsRows: v.result.KeepsRows,
		Repaired:  v.result.Repaired,
	}
	v.sample = keySample{}
}

// verifyOrSample verifies keys that the walk has found, or offers them to the sample, which is verified later.
func (v *verifier) verifyOrSample(ctx context.Context, keys []string, walkedShare float64) error {
	if v.opts.isSampling() {
		v.sample.offer(keys, v.opts.Sample)
		return nil
	}
	v.reportProgress(inFirstHalf(walkedShare))
	return v.verifyKeys(ctx, keys)
}

// finishVerifiers does the work that follows the walk, one mapping at a time. Each mapping gets an equal part of
// the remaining progress.
func finishVerifiers(ctx context.Context, verifiers []*verifier) error {
	for finished, v := range verifiers {
		progress := func(shareOfMapping float64) {
			shareOfAll := (float64(finished) + shareOfMapping) / float64(len(verifiers))
			v.reportProgress(inSecondHalf(shareOfAll))
		}
		if err := v.finish(ctx, progress); err != nil {
			return err
		}
	}
	return nil
}

// finish compares the sample, or looks for rows without a Redis key.
func (v *verifier) finish(ctx context.Context, progress func(share float64)) error {
	if v.opts.isSampling() {
		return v.verifySample(ctx, progress)
	}

	// Rows may outlive their Redis key if the mapping never deletes any, or if they come from a trimmed stream.
	if v.result.KeepsRows || v.isStream() {
		return nil
	}
	return v.verifyOrphans(ctx, progress)
}

// inFirstHalf scales the progress of a step to the range from 0% to 50%.
func inFirstHalf(share float64) float64 { return share / 2 }

// inSecondHalf scales the progress of a step to the range from 50% to 100%.
func inSecondHalf(share float64) float64 { return (1 + share) / 2 }

func (v *verifier) reportProgress(share float64) {
	v.opts.Progress(Progress{Table: v.route.Name, Done: v.result.Keys + v.result.Rows, Share: share})
}

// addDifferences adds examples to the result, up to VerifyOptions.Differences.
func (v *verifier) addDifferences(examples ...Difference) {
	room := max(0, v.opts.Differences-len(v.result.Differences))
	v.result.Differences = append(v.result.Differences, lists.Head(examples, room)...)
}

// keyStates returns the state of each Redis key. A key also counts as dirty while it is in the mapping's
// Changed set, in which the application lists the keys that it has changed.
func (v *verifier) keyStates(ctx context.Context, keys []string) ([]ledger.KeyState, error) {
	if !v.route.HasChangedSet() {
		return v.Job.Ledger.KeyStates(ctx, keys)
	}

	// Keys move from the Changed set to the dirty set, so reading in that order can't miss one.
	inChangedSet, err := v.Job.FindListed(ctx, v.route, keys)
	if err != nil {
		return nil, err
	}
	states, err := v.Job.Ledger.KeyStates(ctx, keys)
	if err != nil {
		return nil, err
	}

	for i := range min(len(states), len(inChangedSet)) {
		if inChangedSet[i] {
			states[i].Marked = true
		}
	}
	return states, nil
}

// findParked returns the set of the given entry names that are parked.
func (v *verifier) findParked(ctx context.Context, names []string) (map[string]bool, error) {
	entries, err := v.Job.Ledger.GetParked(ctx, names)
	if err != nil {
		return nil, err
	}

	parked := make(map[string]bool)
	for _, p := range entries {
		parked[ledger.ParkedName(p.Key, p.Entry)] = true
	}
	return parked, nil
}

// A keySample is a uniform random sample of a mapping's Redis keys. Their number is unknown until the walk ends,
// so it uses reservoir sampling.
type keySample struct {
	keys    []string
	offered int // the number of keys that the sample was drawn from
}

// offer adds keys until the sample has the given size. After that, the nth key replaces a random one with a
// probability of size/n.
func (s *keySample) offer(keys []string, size int) {
	for _, key := range keys {
		s.offered++
		if len(s.keys) < size {
			s.keys = append(s.keys, key)
			continue
		}
		if i := rand.IntN(s.offered); i < len(s.keys) {
			s.keys[i] = key
		}
	}
}

// verifySample compares the sampled keys with their rows.
func (v *verifier) verifySample(ctx context.Context, progress func(share float64)) error {
	for keys := range slices.Chunk(v.sample.keys, source.MaxKeys) {
		if err := v.verifyKeys(ctx, keys); err != nil {
			return err
		}

		// A paged mapping counts entries rather than Redis keys, so the ratio can exceed 1.
		ratio := float64(v.result.Keys) / float64(len(v.sample.keys))
		progress(min(1, ratio))
	}
	return nil
}

// tallyDropped counts the changes that a worker drops because a foreign key refers to a missing parent row. It
// returns the others, reduced to the table rows that have their parents.
func (v *verifier) tallyDropped(ctx context.Context, changes []batch.Change) (kept []batch.Change) {
	if !v.route.DropsMissingParents || len(changes) == 0 {
		return changes
	}

	// If a foreign key can't be checked, the parent is assumed to exist, so the row is compared.
	missingParents, _ := v.Sink.FindMissingParents(ctx, changes)
	for i, change := range changes {
		all := change.TableRows()
		withParent := rowsWithParents(all, missingParents[i])
		switch len(withParent) {
		case len(all):
			kept = append(kept, change)
		case 0:
			v.result.Dropped++
		default:
			change.Set = withParent
			kept = append(kept, change)
		}
	}
	return kept
}

// rowsWithParents returns the table rows that aren't known to lack a parent. For each row, missingIn names the
// table that lacks its parent, if any. It is nil if the rows weren't examined.
func rowsWithParents(tableRows [][]any, missingIn []string) (kept [][]any) {
	for i, row := range tableRows {
		lacksParent := missingIn != nil && missingIn[i] != ""
		if !lacksParent {
			kept = append(kept, row)
		}
	}
	return kept
}

// countSame counts a key or entry that has no difference. If it has no stored row, and its mapping discards updates to
// missing rows, it counts as dropped instead.
func (v *verifier) countSame(stored [][]any) {
	if len(stored) == 0 && v.route.DropsNoRow {
		v.result.Dropped++
	} else {
		v.result.Same++
	}
}
