package batch

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A wrong mapping can make most rows of a table look surplus. CountDeletes predicts that without writing: it collects
// every Redis key that a flush would visit, including deleted ones, and looks up their surplus rows.

// CountDeletes returns how many rows a flush of all Redis keys would delete, and how many the mapping has stored. It
// stops counting stored rows at twice the number of deletes.
func CountDeletes(ctx context.Context, j *job.Job, db RowFinder, r *route.Route) (deleted, stored int, err error) {
	stored, err = db.CountRows(ctx, r, 1) // only find out whether there are any rows
	if err != nil {
		return 0, 0, err
	}
	if stored == 0 {
		return 0, 0, nil
	}
	pending, err := findPendingKeys(ctx, j, r)
	if err != nil {
		return 0, 0, err
	}
	keys, err := KnownKeys(ctx, j, r)
	if err != nil {
		return 0, 0, err
	}
	keys = append(keys, pending...)
	slices.Sort(keys)
	keys = slices.Compact(keys)

	err = EachSurplus(ctx, j, db, r, keys, func(deletes []Change) { deleted += len(deletes) })
	if err != nil {
		return 0, 0, err
	}
	if deleted == 0 {
		return 0, stored, nil
	}
	// Counting to twice the deletes is enough to tell whether more than half of the rows would be deleted.
	stored, err = db.CountRows(ctx, r, 2*deleted)
	if err != nil {
		return 0, 0, err
	}
	return deleted, stored, nil
}

// KnownKeys returns the Redis keys of a mapping that exist or have a stored digest. A mapping's fixed key is always
// included. These are the keys whose disappearance the worker would detect.
func KnownKeys(ctx context.Context, j *job.Job, r *route.Route) ([]string, error) {
	reader := r.Reader()
	if reader.Mapper.Keys.IsFixed() {
		return []string{reader.Mapper.Keys.Key(nil)}, nil
	}
	var keys []string
	err := j.WalkKeys(ctx, route.Routes{reader}, func(_ int, found []string, _ float64) error {
		keys = append(keys, found...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	err = j.Ledger.EachDigest(ctx, reader.Name, func(scanned, _ []string) error {
		keys = append(keys, scanned...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}

// findPendingKeys returns a mapping's Redis keys that have pending changes, whether or not they exist. The application
// may list such a key in Route.ChangedSet, from where it moves to a staging hash and then to the dirty set. Visiting
// the three in that order misses no key that moves meanwhile, but may return duplicates.
func findPendingKeys(ctx context.Context, j *job.Job, r *route.Route) ([]string, error) {
	reader := r.Reader()
	if reader.Mapper.Keys.IsFixed() {
		return nil, nil // KnownKeys always returns a fixed key
	}
	var pending []string
	add := func(keys []string) {
		for _, key := range keys {
			if owner, _ := j.Routes.Match(key); owner == reader {
				pending = append(pending, key)
			}
		}
	}
	if reader.ChangedSet != "" {
		err := j.WalkListed(ctx, reader.ChangedSet, func(listed job.Listed) error {
			add(listed.Keys)
			return nil
		})
		if err != nil {
			return nil, err
		}
		if err := j.Ledger.EachStagedChange(ctx, reader.ChangedSet, add); err != nil {
			return nil, err
		}
	}
	if err := j.Ledger.EachMarked(ctx, add); err != nil {
		return nil, err
	}
	return pending, nil
}
