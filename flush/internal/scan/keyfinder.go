package scan

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A keyFinder finds the keys of one scan, by a shared walk or by one of its own.
type keyFinder struct {
	runner    *Runner
	routes    route.Routes
	requested bool        // an operator waits for the scan
	shared    *sharedWalk // nil if the scan walks alone, or has finished waiting for the shared walk

	// While a shared walk is running, only that walk may access the remaining fields.
	buffered      [][]string // buffered[i] holds the undelivered keys of routes[i]
	bufferedBytes int
	foundBytes    int  // size of all keys found, including those already delivered
	detached      bool // the shared walk had no room for this scan's keys
	walk          walkResult
}

// awaitsSharedWalk reports whether the scan belongs to a shared walk whose keys it hasn't received yet.
func (f *keyFinder) awaitsSharedWalk() bool { return f.shared != nil }

// A walkResult says how a walk has ended.
type walkResult struct {
	err       error
	took      time.Duration        // excluding the time spent in visit
	unmatched *route.UnmatchedKeys // nil if no count of unmatched keys was due
}

// errIncomplete ends a walk that may have missed keys, because hash slots moved or the server changed. A resharding can
// take hours, so the scan uses the keys that were found, and leaves the others to the next scan.
var errIncomplete = errors.New("the scan may have missed keys")

// walk goes through the keyspace once. Where it would have to start over, it ends with errIncomplete instead.
func (t *Runner) walk(ctx context.Context, routes route.Routes, requested bool, visit job.Visit) (result walkResult) {
	result.unmatched = t.prepareCount(ctx, routes, requested)
	began := time.Now()
	options := job.WalkOptions{Restart: func() error { return errIncomplete }, Unmatched: result.unmatched}
	var visiting time.Duration
	result.err = t.Job.WalkKeysWith(ctx, routes, options, func(i int, keys []string, progress float64) error {
		visitBegan := time.Now()
		err := visit(i, keys, progress)
		visiting += time.Since(visitBegan)
		return err
	})
	result.took = time.Since(began) - visiting
	return result
}

// visitKeys calls visit with the keys of one walk, even if that walk fails or ends with errIncomplete.
func (f *keyFinder) visitKeys(ctx context.Context, visit job.Visit) error {
	if f.awaitsSharedWalk() {
		if err := f.shared.await(ctx); err != nil {
			return err
		}
		f.shared = nil // a paused scan must not keep the keys of the others in memory
		if !f.detached {
			return f.finishWalk(visit)
		}
	}
	return f.walkAlone(ctx, visit)
}

// walkAlone runs a walk for this scan only, and delivers the keys while it runs.
func (f *keyFinder) walkAlone(ctx context.Context, visit job.Visit) error {
	// Deliver keys in chunks, so that on a cluster one script can handle several keys of a hash slot.
	const (
		minChunkBytes  = 64 << 10
		chunksPerShare = 4 // a share is this scan's part of the memory for buffered key names
	)
	maxBytes := max(minChunkBytes, f.runner.bufferShare()/chunksPerShare)
	f.walk = f.runner.walk(ctx, f.routes, f.requested, func(i int, keys []string, _ float64) error {
		f.bufferKeys(i, keys)
		if f.bufferedBytes < maxBytes {
			return nil
		}
		return f.deliver(visit)
	})
	return f.finishWalk(visit)
}

// finishWalk delivers the remaining keys, and then returns the walk's error.
func (f *keyFinder) finishWalk(visit job.Visit) error {
	if err := f.deliver(visit); err != nil {
		return err
	}
	return f.walk.err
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

func (f *keyFinder) discardKeys() {
	f.buffered = nil
	f.bufferedBytes = 0
	f.foundBytes = 0
}

// deliver calls visit with the buffered keys, and empties the buffer.
func (f *keyFinder) deliver(visit job.Visit) error {
	const unknownShare = -1 // tells visit that the progress of the walk is unknown
	buffered := f.buffered
	f.buffered = nil
	f.bufferedBytes = 0
	for i, keys := range buffered {
		if len(keys) == 0 {
			continue
		}
		if err := visit(i, keys, unknownShare); err != nil {
			return err
		}
	}
	return nil
}
