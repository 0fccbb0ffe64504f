package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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
	isLive   *bool       // the result of watchKeys; nil until isBeingWritten needs it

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
	// The worker applies a repair to the job's database, whichever one it was compared with.
	if err := rc.Guard.CheckBinding(ctx, rc.Database()); err != nil {
		return err
	}

	// If Redis has lost its data, a repair would overwrite or delete rows that are the only remaining copy.
	emptied, err := rc.Guard.IsEmptied(ctx, rc.Database())
	if emptied {
		// This is conclusive even if another part of the check failed.
		return guard.ErrEmptied
	}
	if err != nil {
		return err
	}

	// Deleting the row of a missing Redis key is only safe if no other Redis key can map to that row.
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
	routes := route.Routes(lists.Map(verifiers, func(v *verifier) *route.Route { return v.route }))

	// Mappings that share their Redis keys have one reader, so a key may go to several verifiers.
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

// inFirstHalf scales the progress of a first step, such as the keyspace walk, to the range from 0% to 50%.
func inFirstHalf(share float64) float64 { return share / 2 }

// inSecondHalf scales the progress of the remaining work to the range from 50% to 100%.
func inSecondHalf(share float64) float64 { return (1 + share) / 2 }

func (v *verifier) reportProgress(share float64) {
	v.opts.Progress(Progress{Table: v.route.Name, Done: v.result.Keys + v.result.Rows, Share: share})
}
