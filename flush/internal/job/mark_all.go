package job

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// MarkCounts is the result of [Job.MarkAllKeys].
type MarkCounts struct {
	Keys   int // Redis keys found
	Marked int // keys that weren't already dirty
}

// MarkProgress is a progress report from [Job.MarkAllKeys]. It has the fields of flush.Progress.
type MarkProgress struct {
	Table string  // the mapping whose keys were just marked
	Done  int     // Redis keys found so far
	Share float64 // an estimate of how much of the walk is done
}

// MarkAllKeys marks every Redis key of the selected mappings as dirty, except for take mappings. name is the
// name of a mapping or its table, or "" for all mappings. It calls onProgress after each page of keys, and
// stops if that fails.
//
// If Redis is too full for a page, it passes that error to onFull, which may be nil. It retries the page if onFull
// succeeds.
func (j *Job) MarkAllKeys(
	ctx context.Context, name string, onFull func(error) error, onProgress func(MarkProgress) error,
) (MarkCounts, error) {
	selected, err := j.Routes.Named(name)
	if err != nil {
		return MarkCounts{}, err
	}
	withoutTake := selected.Filter(func(r *route.Route) bool { return !r.Take })
	// Several mappings can share their Redis keys. Readers returns one route for each such group.
	routes := withoutTake.Readers()

	// A rewrite request makes the worker forget which items it has written.
	if slices.ContainsFunc(routes, skipsWrittenItems) {
		if err := j.Ledger.RequestRewrite(ctx); err != nil {
			return MarkCounts{}, err
		}
	}

	marker := &keyMarker{ledger: j.Ledger, onFull: onFull, onProgress: onProgress}
	markPage := func(index int, keys []string, progress float64) error {
		return marker.mark(ctx, routes[index], keys, progress)
	}
	err = j.WalkKeysWith(ctx, routes, WalkOptions{Restart: marker.restart}, markPage)
	return marker.counts, err
}

// skipsWrittenItems reports whether the worker remembers which items of a key it has written, and would skip
// them even if the key is dirty.
func skipsWrittenItems(r *route.Route) bool {
	return r.IsPaged || r.Mapper.Type == rows.Stream
}

// A keyMarker marks and counts the Redis keys that a walk finds.
type keyMarker struct {
	ledger     *ledger.Ledger
	onFull     func(error) error
	onProgress func(MarkProgress) error
	counts     MarkCounts
}

// mark marks one page of a mapping's keys as dirty, and reports the progress.
func (m *keyMarker) mark(ctx context.Context, r *route.Route, keys []string, progress float64) error {
	if r.Mapper.Type == rows.Stream {
		// A cursor without an ID makes the worker read its stream again from the first entry.
		starts := lists.Map(keys, func(stream string) ledger.StreamCursor { return ledger.StreamCursor{Stream: stream} })
		if err := m.ledger.RewindStreams(ctx, starts...); err != nil {
			return err
		}
	}

	marked, err := m.ledger.MarkChanged(ctx, keys)
	for source.IsFull(err) && m.onFull != nil {
		if err := m.onFull(err); err != nil {
			return err
		}
		marked, err = m.ledger.MarkChanged(ctx, keys)
	}
	m.counts.Keys += len(keys)
	m.counts.Marked += marked
	if err != nil {
		return err
	}
	return m.onProgress(MarkProgress{Table: r.Name, Done: m.counts.Keys, Share: progress})
}

// restart resets the number of keys found, because the walk is about to find them again.
func (m *keyMarker) restart() error {
	m.counts.Keys = 0
	return nil
}
