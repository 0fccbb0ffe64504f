package batch

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A wrong mapping can make most rows of a table look surplus. CountDeletes predicts that without writing: it collects
// every Redis key that a flush would visit, including deleted ones, and looks up their surplus rows.

// CountDeletes returns how many rows a flush of all Redis keys would delete, and how many the mapping has stored. It
// stops counting stored rows at twice the number of deletes.
func CountDeletes(ctx context.Context, j *job.Job, db RowFinder, r *route.Route) (deleted, stored int, err error) {
	// Counting to 1 tells whether there is anything to delete.
	stored, err = db.CountRows(ctx, r, 1)
	if err != nil {
		return 0, 0, err
	}
	if stored == 0 {
		return 0, 0, nil
	}

	deleted, err = countSurplusRows(ctx, j, db, r)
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

// countSurplusRows counts the surplus rows of all Redis keys that a flush of the mapping would visit.
func countSurplusRows(ctx context.Context, j *job.Job, db RowFinder, r *route.Route) (int, error) {
	pending, err := findPendingKeys(ctx, j, r)
	if err != nil {
		return 0, err
	}
	known, err := KnownKeys(ctx, j, r)
	if err != nil {
		return 0, err
	}
	redisKeys := append(known, pending...)
	slices.Sort(redisKeys)
	redisKeys = slices.Compact(redisKeys)

	count := 0
	err = EachSurplus(ctx, j, db, r, redisKeys, func(deletes []Change) { count += len(deletes) })
	return count, err
}

// findPendingKeys returns a mapping's Redis keys that have pending changes, whether or not they exist. It may return
// duplicates.
func findPendingKeys(ctx context.Context, j *job.Job, r *route.Route) ([]string, error) {
	reader := r.Reader()
	if reader.Mapper.Keys.IsFixed() {
		return nil, nil // KnownKeys always returns a fixed key
	}

	var pending []string
	err := walkPendingKeys(ctx, j, reader, func(keys []string) {
		pending = append(pending, selectKeysOf(j, reader, keys)...)
	})
	return pending, err
}

// selectKeysOf returns the Redis keys that the job routes to reader.
func selectKeysOf(j *job.Job, reader *route.Route, keys []string) []string {
	return lists.Filter(keys, func(key string) bool {
		owner, _ := j.Routes.Match(key)
		return owner == reader
	})
}

// walkPendingKeys visits every place where a pending key of the mapping can be. It also finds other mappings' keys.
//
// The application may list the keys that it changes in its own Redis set (Route.ChangedSet). The worker moves them
// from there to a temporary staging hash, and then to the dirty set. Visiting the three in that order misses no key
// that moves meanwhile.
func walkPendingKeys(ctx context.Context, j *job.Job, reader *route.Route, visit func(keys []string)) error {
	if reader.HasChangedSet() {
		err := j.WalkChangedSet(ctx, reader.ChangedSet, func(page job.ChangedSetPage) error {
			visit(page.Keys)
			return nil
		})
		if err != nil {
			return err
		}
		if err := j.Ledger.EachStagedChange(ctx, reader.ChangedSet, visit); err != nil {
			return err
		}
	}
	return j.Ledger.EachMarked(ctx, visit)
}

// KnownKeys returns the Redis keys of a mapping whose disappearance the worker would detect: those that exist or have
// a stored digest. If the mapping's pattern has no placeholders, it always returns that one fixed key.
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

	// A key that was deleted after the last scan still has its digest. So does one that a config edit has since
	// excepted or given to another mapping, but its rows stay.
	err = j.Ledger.EachDigest(ctx, reader.Name, func(scanned, _ []string) error {
		keys = append(keys, selectKeysOf(j, reader, scanned)...)
		return nil
	})
	if err != nil {
		return nil, err
	}
	slices.Sort(keys)
	return slices.Compact(keys), nil
}
