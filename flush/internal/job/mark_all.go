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
	Table string
	Done  int
	Share float64
}

// MarkAllKeys marks every Redis key of the mapping for table as dirty. An empty table selects all mappings, and take
// mappings are skipped. It calls afterPart after each page of keys, and stops if that returns an error.
func (j *Job) MarkAllKeys(ctx context.Context, table string, afterPart func(MarkProgress) error) (MarkCounts, error) {
	var total MarkCounts
	routes, err := j.Routes.Named(table)
	if err != nil {
		return total, err
	}
	routes = routes.Filter(func(r *route.Route) bool { return !r.Take }).Readers()
	// For these mappings the worker remembers which items it has written, and would skip them in spite of a mark.
	if slices.ContainsFunc(routes, func(r *route.Route) bool { return r.IsPaged || r.Mapper.Type == rows.Stream }) {
		if err := j.Ledger.RequestRewrite(ctx); err != nil {
			return total, err
		}
	}
	restart := func() error {
		total.Keys = 0
		return nil
	}
	err = j.WalkKeysWith(ctx, routes, WalkOptions{Restart: restart}, func(i int, keys []string, share float64) error {
		var starts []ledger.StreamCursor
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
		return afterPart(MarkProgress{Table: routes[i].Name, Done: total.Keys, Share: share})
	})
	return total, err
}
