package job

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A Visit function receives a chunk of Redis keys that belong to one mapping. index is the mapping's index in the
// routes that were passed to WalkKeys, and progress estimates how much of the walk is done.
type Visit = func(index int, keys []string, progress float64) error

// WalkOptions holds the optional settings of WalkKeysWith.
type WalkOptions struct {
	// Restart, if set, is called before the walk starts over, so that the caller can reset its counts.
	Restart func() error

	// Unmatched, if set, collects Redis keys that match no mapping. Its patterns widen the walk, so the server has to
	// send more keys.
	Unmatched *route.UnmatchedKeys
}

// WalkKeys calls visit with the Redis keys of the wanted mappings. Every key that exists throughout the walk is
// visited at least once. The walk starts over after a failover or a slot migration, because it may have missed keys.
func (j *Job) WalkKeys(ctx context.Context, wanted route.Routes, visit Visit) error {
	return j.WalkKeysWith(ctx, wanted, WalkOptions{}, visit)
}

// WalkKeysWith is WalkKeys with options.
func (j *Job) WalkKeysWith(ctx context.Context, wanted route.Routes, opts WalkOptions, visit Visit) error {
	// A pattern without placeholders names one fixed key, which can be looked up directly. Only the others need a scan.
	withPlaceholders := wanted.Filter(func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() })
	patterns := lists.Map(withPlaceholders, func(r *route.Route) *rows.Pattern { return r.Mapper.Keys })
	unmatched := cmp.Or(opts.Unmatched, &route.UnmatchedKeys{})
	patterns = append(patterns, unmatched.Patterns()...)
	if err := j.visitFixedKeys(ctx, wanted, visit); err != nil {
		return err
	}
	if len(patterns) == 0 {
		return nil
	}
	// Redis.Walk groups the keys by their index in withPlaceholders, which visitWalked converts to an index in wanted.
	indexOf := func(key string) int {
		r, _ := j.Routes.Match(key)
		if r == nil && opts.Unmatched != nil && !j.Routes.IsChangedSet(key) { // the application's set of changed keys needs no mapping
			opts.Unmatched.Add(key)
		}
		return slices.Index(withPlaceholders, r) // -1 skips the key
	}
	restart := func() error {
		unmatched.Reset()
		if opts.Restart == nil {
			return nil
		}
		if err := opts.Restart(); err != nil {
			return err
		}
		return j.visitFixedKeys(ctx, wanted, visit) // the caller has just reset its counts, including those of the fixed keys
	}
	visitWalked := func(i int, keys []string, progress float64) error {
		return visit(slices.Index(wanted, withPlaceholders[i]), keys, progress)
	}
	return j.Redis.Walk(ctx, patterns, indexOf, visitWalked, restart)
}

// visitFixedKeys calls visit for each wanted mapping whose pattern is a fixed key, if that key exists.
func (j *Job) visitFixedKeys(ctx context.Context, wanted route.Routes, visit Visit) error {
	for i, r := range wanted {
		if !r.Mapper.Keys.IsFixed() {
			continue
		}
		page, err := j.Redis.ReadSize(ctx, r.Mapper.Type, r.Mapper.Keys.Key(nil))
		if err != nil {
			return err
		}
		if page.Type == "" { // the key doesn't exist
			continue
		}
		if err := visit(i, []string{page.Key}, 0); err != nil {
			return err
		}
	}
	return nil
}
