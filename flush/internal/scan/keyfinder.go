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
	term      *Term
	routes    route.Routes
	requested bool        // an operator waits for the scan
	shared    *sharedWalk // nil if the scan walks alone; it owns the fields below until it is done

	buffered      [][]string // by the index of their mapping, until the scan gets them
	bufferedBytes int
	foundBytes    int
	detached      bool // by the shared walk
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
func (t *Term) walk(ctx context.Context, routes route.Routes, requested bool, visit job.Visit) (result walkResult) {
	result.unmatched = t.prepareCount(ctx, routes, requested)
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
		if !f.detached {
			return cmp.Or(f.deliver(visit), f.err)
		}
	}
	maxBytes := max(64<<10, f.term.bufferShare()/4) // on a cluster, a script can then take several keys of a slot
	f.walkResult = f.term.walk(ctx, f.routes, f.requested, func(i int, keys []string, _ float64) error {
		f.bufferKeys(i, keys)
		if f.bufferedBytes < maxBytes {
			return nil
		}
		return f.deliver(visit)
	})
	return cmp.Or(f.deliver(visit), f.err)
}

func (f *keyFinder) bufferKeys(index int, keys []string) {
	bytes := rows.TextSize(keys...)
	if f.buffered == nil {
		f.buffered = make([][]string, len(f.routes))
	}
	f.buffered[index] = append(f.buffered[index], keys...)
	f.bufferedBytes += bytes
	f.foundBytes += bytes
}

func (f *keyFinder) discardKeys() { f.buffered, f.bufferedBytes, f.foundBytes = nil, 0, 0 }

// deliver calls visit with the keys that are buffered.
func (f *keyFinder) deliver(visit job.Visit) error {
	buffered := f.buffered
	f.buffered, f.bufferedBytes = nil, 0
	for i, keys := range buffered {
		if len(keys) == 0 {
			continue
		}
		if err := visit(i, keys, -1); err != nil {
			return err
		}
	}
	return nil
}
