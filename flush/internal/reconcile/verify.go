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

// VerifyOptions are those of package flush, with their defaults.
type VerifyOptions struct {
	Sample, Differences int
	Repair              bool
	Deletes             float64
	Progress            func(Progress)

	Scanned []string // the mappings whose changes a worker finds by itself
}

// Verified is a flush.Verified.
type Verified struct {
	Table, NotCompared                                                      string
	Keys, Rows, Same, Differ, Orphans, Pending, Parked, Unreadable, Dropped int
	Repaired, Deleted                                                       int
	TooMany, KeepsRows                                                      bool
	Differences                                                             []Difference
}

// A verifier verifies one mapping.
type verifier struct {
	*Reconciler
	route  *route.Route
	opts   VerifyOptions
	result *Verified
	gone   []string // keys of keyless

	expect   expectation
	findings findings // of the keys that are being compared
	activity activity

	sampled []string // a random sample of keys, all with the same chance
	seen    int      // keys from which the sample was taken
}

// Verify compares the keys of some mappings with their rows, while both may change.
func (rc *Reconciler) Verify(ctx context.Context, routes route.Routes, opts VerifyOptions) ([]Verified, error) {
	if opts.Repair {
		if err := rc.checkRepair(ctx, routes, opts.Deletes > 0); err != nil {
			return nil, err
		}
	}
	all := make([]Verified, len(routes))
	var vs []*verifier
	for i, r := range routes {
		all[i] = Verified{Table: r.Name, KeepsRows: !r.OwnsRows && !r.DeletesEntries, NotCompared: whyNotComparable(rc.Job.Routes, r)}
		if all[i].NotCompared == "" {
			vs = append(vs, &verifier{Reconciler: rc, route: r, opts: opts, result: &all[i], expect: afterFlush})
		}
	}
	return all, rc.runVerifiers(ctx, vs)
}

// checkRepair refuses a repair that could destroy good rows.
func (rc *Reconciler) checkRepair(ctx context.Context, routes route.Routes, deletes bool) error {
	emptied, err := rc.Guard.IsEmptied(ctx, rc.Database())
	if emptied {
		return guard.ErrEmptied
	}
	for _, r := range routes {
		if err == nil && deletes && r.OwnsRows {
			err = rc.Sink.CheckDeletes(ctx, r)
		}
	}
	return err
}

// runVerifiers walks through the keys once for all mappings.
func (rc *Reconciler) runVerifiers(ctx context.Context, vs []*verifier) error {
	walked := route.Routes(lists.Map(vs, func(v *verifier) *route.Route { return v.route })).Readers()
	restart := func() error {
		for _, v := range vs {
			*v.result = Verified{Table: v.result.Table, KeepsRows: v.result.KeepsRows, Repaired: v.result.Repaired}
			v.sampled, v.seen = nil, 0
		}
		return nil
	}
	err := rc.Job.WalkKeysWith(ctx, walked, job.WalkOptions{Restart: restart}, func(i int, keys []string, share float64) (err error) {
		for _, v := range vs {
			switch {
			case err != nil || v.route.Family[0] != walked[i]:
			case v.opts.Sample > 0:
				v.sample(keys)
			default:
				v.progress(share / 2)
				err = v.compare(ctx, keys)
			}
		}
		return err
	})
	for i, v := range vs {
		if err != nil {
			break
		}
		err = v.finish(ctx, func(share float64) { v.progress((1 + (float64(i)+share)/float64(len(vs))) / 2) })
	}
	return err
}

func (v *verifier) progress(share float64) {
	v.opts.Progress(Progress{Table: v.route.Name, Done: v.result.Keys + v.result.Rows, Share: share})
}

// addDifferences keeps some of the differences.
func (v *verifier) addDifferences(list ...Difference) {
	room := max(0, v.opts.Differences-len(v.result.Differences))
	v.result.Differences = append(v.result.Differences, list[:min(room, len(list))]...)
}

// keyStates returns the states of keys. One that the application has listed as changed counts as marked.
func (v *verifier) keyStates(ctx context.Context, keys []string) (states []ledger.KeyState, err error) {
	var isListed []bool
	if r := v.route; r.Changed != "" { // a key goes from the set to the marks, so the set comes first
		isListed, err = v.Job.FindListed(ctx, r, keys)
		if err != nil {
			return nil, err
		}
	}
	states, err = v.Job.Ledger.KeyStates(ctx, keys)
	for i := range min(len(states), len(isListed)) {
		states[i].Marked = states[i].Marked || isListed[i]
	}
	return states, err
}

// sample puts some of the keys into the sample of the mapping.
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
		if err := v.compare(ctx, chunk); err != nil {
			return err
		}
		progress(min(1, float64(v.result.Keys)/float64(len(v.sampled))))
	}
	if v.opts.Sample > 0 || v.result.KeepsRows || v.route.Mapper.Type == rows.Stream { // trimmed entries of a stream stay in the database
		return nil
	}
	return v.findRowsWithoutKeys(ctx, progress)
}

// withoutDropped leaves out what a worker drops for lack of a parent row, and counts it.
func (v *verifier) withoutDropped(ctx context.Context, list []batch.Row) (kept []batch.Row) {
	if !v.route.DropsOrphans || len(list) == 0 {
		return list
	}
	lacking, _ := v.Sink.FindOrphans(ctx, list) // a row whose parent is unknown is compared
	for i, row := range list {
		var complete [][]any
		for n, cells := range row.TableRows() {
			if lacking[i] == nil || lacking[i][n] == "" {
				complete = append(complete, cells)
			}
		}
		switch {
		case len(complete) == len(row.TableRows()):
		case len(complete) == 0:
			v.result.Dropped++
			continue
		default:
			row.Set = complete
		}
		kept = append(kept, row)
	}
	return kept
}

// countSame counts a key or entry that has no difference.
func (v *verifier) countSame(stored [][]any) {
	if len(stored) == 0 && v.route.DropsNoRow {
		v.result.Dropped++
	} else {
		v.result.Same++
	}
}
