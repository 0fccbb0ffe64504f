package job

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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

// MarkAllKeys marks every Redis key of the selected mappings as dirty, except for take mappings. name is the name of
// a mapping or its table, or "" for all mappings. It calls onProgress after each page of keys, and stops if that
// fails.
func (j *Job) MarkAllKeys(ctx context.Context, name string, onProgress func(MarkProgress) error) (MarkCounts, error) {
	var total MarkCounts
	routes, err := j.Routes.Named(name)
	if err != nil {
		return total, err
	}
	routes = routes.Filter(func(r *route.Route) bool { return !r.Take }).Readers()
	// The worker remembers which items of paged keys and streams it has written, and would skip them despite the mark.
	// A rewrite request makes it forget them.
	remembersItems := func(r *route.Route) bool { return r.IsPaged || r.Mapper.Type == rows.Stream }
	if slices.ContainsFunc(routes, remembersItems) {
		if err := j.Ledger.RequestRewrite(ctx); err != nil {
			return total, err
		}
	}
	restart := func() error {
		total.Keys = 0
		return nil
	}
	err = j.WalkKeysWith(ctx, routes, WalkOptions{Restart: restart}, func(i int, keys []string, share float64) error {
		var starts []ledger.StreamCursor // a cursor without an ID rewinds its stream to the first entry
		if routes[i].Mapper.Type == rows.Stream {
			starts = lists.Map(keys, func(key string) ledger.StreamCursor { return ledger.StreamCursor{Stream: key} })
		}
		if err := j.Ledger.RewindStreams(ctx, starts...); err != nil {
			return err
		}
		n, err := j.Ledger.MarkChanged(ctx, keys)
		total.Keys += len(keys)
		total.Marked += n
		if err != nil {
			return err
		}
		return onProgress(MarkProgress{Table: routes[i].Name, Done: total.Keys, Share: share})
	})
	return total, err
}
