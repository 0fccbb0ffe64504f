package scan

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A keyFinder supplies the Redis keys for one run of a scanner, in one of two ways:
//
//   - With a sharedWalk, it buffers all of its keys, and delivers them when that walk has ended.
//   - Otherwise, or if the shared walk had no room for its keys, it walks alone and delivers them in chunks.
type keyFinder struct {
	runner *Runner
	spec   walkSpec
	shared *sharedWalk // nil if the scan walks alone, or has finished waiting for the shared walk

	// While a shared walk is running, only that walk may access the remaining fields.
	buffered      [][]string // buffered[i] holds the undelivered keys of spec.routes[i]
	bufferedBytes int
	foundBytes    int  // size of all keys found, including those already delivered
	detached      bool // the shared walk had no room for this scan's keys
	walk          walkResult
}

// awaitsSharedWalk reports whether the scan belongs to a shared walk whose keys it hasn't received yet.
func (f *keyFinder) awaitsSharedWalk() bool { return f.shared != nil }

// visitKeys calls visit with the keys of one walk, even if that walk fails or ends with errIncomplete.
func (f *keyFinder) visitKeys(ctx context.Context, visit job.Visit) error {
	if !f.awaitsSharedWalk() {
		return f.walkAlone(ctx, visit)
	}

	if err := f.shared.runOrWait(ctx); err != nil {
		return err
	}
	// The shared walk references the other finders. Drop it, or a paused scan would keep their keys in memory.
	f.shared = nil

	if f.detached {
		return f.walkAlone(ctx, visit)
	}
	return f.finishWalk(visit)
}

// walkAlone runs a walk for this scan only, and delivers the keys while it runs.
func (f *keyFinder) walkAlone(ctx context.Context, visit job.Visit) error {
	// Deliver keys in chunks, so that on a cluster one script can handle several keys of a hash slot.
	const (
		minChunkBytes  = 64 << 10
		chunksPerShare = 4 // a share is this scan's part of the memory for buffered key names
	)
	chunkBytes := max(minChunkBytes, f.runner.bufferShare()/chunksPerShare)
	visitInChunks := func(routeIndex int, keys []string, _ float64) error {
		f.bufferKeys(routeIndex, keys)
		if f.bufferedBytes < chunkBytes {
			return nil
		}
		return f.deliver(visit)
	}

	f.walk = f.runner.walk(ctx, f.spec, visitInChunks)
	return f.finishWalk(visit)
}

// finishWalk delivers the remaining keys, and then returns the walk's error.
func (f *keyFinder) finishWalk(visit job.Visit) error {
	if err := f.deliver(visit); err != nil {
		return err
	}
	return f.walk.err
}

func (f *keyFinder) bufferKeys(routeIndex int, keys []string) {
	if f.buffered == nil {
		f.buffered = make([][]string, len(f.spec.routes))
	}
	f.buffered[routeIndex] = append(f.buffered[routeIndex], keys...)

	size := rows.TextSize(keys...)
	f.bufferedBytes += size
	f.foundBytes += size
}

// detach discards the keys from the shared walk. The finder will find them again in a walk of its own.
func (f *keyFinder) detach() {
	f.detached = true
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
