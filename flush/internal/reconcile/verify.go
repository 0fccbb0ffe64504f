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
	gone   []string // missing Redis keys whose rows a repair may delete

	expect   expectation // what compareRows accepts as a match
	findings findings    // covers only the keys that are currently being compared
	activity activity    // cached by isBeingWritten

	sampled []string // a uniform random sample of the mapping's keys
	seen    int      // number of keys offered to the sample
}

// Verify compares the keys of some mappings with their rows, while both may change.
func (rc *Reconciler) Verify(ctx context.Context, routes route.Routes, opts VerifyOptions) ([]Verified, error) {
	if opts.Repair {
		if err := rc.checkRepair(ctx, routes, opts); err != nil {
			return nil, err
		}
	}
	all := make([]Verified, len(routes))
	var verifiers []*verifier
	for i, r := range routes {
		all[i] = Verified{
			Table:       r.Name,
			KeepsRows:   !r.OwnsRows && !r.DeletesEntries,
			NotCompared: whyNotComparable(rc.Job.Routes, r),
		}
		if all[i].NotCompared == "" {
			verifiers = append(verifiers, &verifier{Reconciler: rc, route: r, opts: opts, result: &all[i], expect: afterFlush})
		}
	}
	return all, rc.runVerifiers(ctx, verifiers)
}

// checkRepair refuses a repair that could destroy good rows.
func (rc *Reconciler) checkRepair(ctx context.Context, routes route.Routes, opts VerifyOptions) error {
	// If Redis has lost its data, a repair would overwrite or delete rows that are the only remaining copy.
	emptied, err := rc.Guard.IsEmptied(ctx, rc.Database())
	if emptied { // conclusive even if part of the check failed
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

// runVerifiers walks the keyspace once for all mappings, and then finishes each of them. Each of these two phases
// accounts for half of the reported progress.
func (rc *Reconciler) runVerifiers(ctx context.Context, verifiers []*verifier) error {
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
	visit := func(readerIndex int, keys []string, share float64) error {
		for _, v := range verifiers {
			if v.route.Reader() != readers[readerIndex] {
				continue
			}
			if v.opts.Sample > 0 {
				v.sample(keys)
				continue
			}
			v.progress(share / 2)
			if err := v.verifyKeys(ctx, keys); err != nil {
				return err
			}
		}
		return nil
	}
	if err := rc.Job.WalkKeysWith(ctx, readers, job.WalkOptions{Restart: restart}, visit); err != nil {
		return err
	}

	for i, v := range verifiers {
		progress := func(share float64) {
			finished := (float64(i) + share) / float64(len(verifiers))
			v.progress((1 + finished) / 2)
		}
		if err := v.finish(ctx, progress); err != nil {
			return err
		}
	}
	return nil
}

// reset discards the counts when the walk restarts. Repairs have already happened, so they stay counted.
func (v *verifier) reset() {
	*v.result = Verified{Table: v.result.Table, KeepsRows: v.result.KeepsRows, Repaired: v.result.Repaired}
	v.sampled = nil
	v.seen = 0
}

func (v *verifier) progress(share float64) {
	v.opts.Progress(Progress{Table: v.route.Name, Done: v.result.Keys + v.result.Rows, Share: share})
}

// addDifferences adds examples to the result, up to VerifyOptions.Differences.
func (v *verifier) addDifferences(list ...Difference) {
	room := max(0, v.opts.Differences-len(v.result.Differences))
	v.result.Differences = append(v.result.Differences, lists.Head(list, room)...)
}

// keyStates returns the state of each key. A key in the mapping's Changed set counts as dirty.
func (v *verifier) keyStates(ctx context.Context, keys []string) ([]ledger.KeyState, error) {
	if !v.route.HasChangedSet() {
		return v.Job.Ledger.KeyStates(ctx, keys)
	}
	// Keys move from the Changed set to the dirty set, so reading in that order can't miss one.
	listed, err := v.Job.FindListed(ctx, v.route, keys)
	if err != nil {
		return nil, err
	}
	states, err := v.Job.Ledger.KeyStates(ctx, keys)
	if err != nil {
		return nil, err
	}
	for i := range min(len(states), len(listed)) {
		if listed[i] {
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

// sample adds keys to the mapping's sample by reservoir sampling.
func (v *verifier) sample(keys []string) {
	for _, key := range keys {
		v.seen++
		if len(v.sampled) < v.opts.Sample {
			v.sampled = append(v.sampled, key)
		} else if i := rand.IntN(v.seen); i < len(v.sampled) {
			v.sampled[i] = key
		}
	}
}

// finish does the work after the walk: it compares the sample, or looks for rows without a key.
func (v *verifier) finish(ctx context.Context, progress func(share float64)) error {
	for chunk := range slices.Chunk(v.sampled, source.MaxKeys) {
		if err := v.verifyKeys(ctx, chunk); err != nil {
			return err
		}
		progress(min(1, float64(v.result.Keys)/float64(len(v.sampled))))
	}
	if v.opts.Sample > 0 || v.result.KeepsRows {
		return nil
	}
	if v.route.Mapper.Type == rows.Stream { // trimmed entries stay in the database
		return nil
	}
	return v.verifyOrphans(ctx, progress)
}

// tallyDropped filters out and counts the rows that a worker drops because of a missing parent row.
func (v *verifier) tallyDropped(ctx context.Context, changes []batch.Change) (kept []batch.Change) {
	if !v.route.DropsMissingParents || len(changes) == 0 {
		return changes
	}
	// missingParents[i][n] names the table that lacks the parent of the nth table row of list[i]. If a foreign key can't
	// be checked, the parent is assumed to exist, so the row is compared.
	missingParents, _ := v.Sink.FindMissingParents(ctx, changes)
	for i, change := range changes {
		var withParent [][]any
		for n, cells := range change.TableRows() {
			lacksParent := missingParents[i] != nil && missingParents[i][n] != ""
			if !lacksParent {
				withParent = append(withParent, cells)
			}
		}
		switch {
		case len(withParent) == len(change.TableRows()):
			kept = append(kept, change)
		case len(withParent) == 0:
			v.result.Dropped++
		default: // compare only those of the entry's table rows that have a parent
			change.Set = withParent
			kept = append(kept, change)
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
