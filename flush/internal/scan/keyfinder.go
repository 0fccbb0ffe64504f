package scan

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A keyFinder finds the keys of one scan, by a shared walk or by one of its own.
type keyFinder struct {
	term        *Term
	routes      route.Routes
	isRequested bool        // an operator waits for the scan
	shared      *sharedWalk // nil if the scan walks alone; it owns the fields below until it is done

	kept       [][]string // by the index of their mapping, until the scan gets them
	keptBytes  int
	foundBytes int
	isGivenUp  bool // by the shared walk
	walkResult
}

// A walkResult says how a walk has ended.
type walkResult struct {
	err       error
	took      time.Duration        // without the time in the scan
	unmatched *route.UnmatchedKeys // nil if the walk has not counted
}

// errIncomplete ends a walk that may have missed keys, because hash slots moved or the server changed. A resharding can
// take hours, so the scan uses the keys that were found, and leaves the others to the next scan.
var errIncomplete = errors.New("the scan may have missed keys")

// walk goes through the keyspace once.
func (t *Term) walk(ctx context.Context, routes route.Routes, isRequested bool, visit job.Visit) (result walkResult) {
	result.unmatched = t.prepareCount(ctx, routes, isRequested)
	began := time.Now()
	options := job.WalkOptions{Restart: func() error { return errIncomplete }, Unmatched: result.unmatched}
	result.err = t.Job.WalkKeysWith(ctx, routes, options, func(i int, keys []string, share float64) error {
		defer func(since time.Time) { result.took -= time.Since(since) }(time.Now())
		return visit(i, keys, share)
	})
	result.took += time.Since(began)
	return result
}

// visitKeys calls visit with the keys of one walk, even if that walk fails or ends with errIncomplete.
func (f *keyFinder) visitKeys(ctx context.Context, visit job.Visit) error {
	if f.shared != nil {
		if err := f.shared.await(ctx); err != nil {
			return err
		}
		f.shared = nil // a paused scan must not keep the keys of the others in memory
		if !f.isGivenUp {
			return cmp.Or(f.passOn(visit), f.err)
		}
	}
	maxBytes := max(64<<10, f.term.shareOfBytes()/4) // on a cluster, a script can then take several keys of a slot
	f.walkResult = f.term.walk(ctx, f.routes, f.isRequested, func(i int, keys []string, _ float64) error {
		f.keepKeys(i, keys)
		if f.keptBytes < maxBytes {
			return nil
		}
		return f.passOn(visit)
	})
	return cmp.Or(f.passOn(visit), f.err)
}

func (f *keyFinder) keepKeys(index int, keys []string) {
	bytes := rows.TextSize(keys...)
	if f.kept == nil {
		f.kept = make([][]string, len(f.routes))
	}
	f.kept[index] = append(f.kept[index], keys...)
	f.keptBytes += bytes
	f.foundBytes += bytes
}

func (f *keyFinder) forgetKeys() { f.kept, f.keptBytes, f.foundBytes = nil, 0, 0 }

// passOn calls visit with the keys that are kept.
func (f *keyFinder) passOn(visit job.Visit) error {
	kept := f.kept
	f.kept, f.keptBytes = nil, 0
	for i, keys := range kept {
		if len(keys) == 0 {
			continue
		}
		if err := visit(i, keys, -1); err != nil {
			return err
		}
	}
	return nil
}
