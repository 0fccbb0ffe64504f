package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A preview predicts what a worker would do with some Redis keys, or with one page of their entries: write them
// (Changes), park them (Parks), or leave them in Redis (ignored).
type preview struct {
	batch.Batch
	ignored []batch.Parking   // keys and entries that don't match the mapping, each with the reason
	cursors map[string]string // for each Redis key, the cursor at which its page was read
}

// changesOf returns only the changes of r, leaving out those of other mappings that share its Redis keys.
func (v *preview) changesOf(r *route.Route) []batch.Change {
	if len(r.Family) == 1 {
		return v.Changes
	}
	return lists.Filter(v.Changes, func(change batch.Change) bool { return change.Route == r })
}

func (v *preview) entryCount() int { return len(v.Changes) + len(v.Parks) + len(v.ignored) }

// truncate keeps as many entries as there is room for: first the changes, then the parked and the ignored ones.
func (v *preview) truncate(room int) {
	v.Changes = lists.Head(v.Changes, room)
	room -= len(v.Changes)

	v.Parks = lists.Head(v.Parks, room)
	room -= len(v.Parks)

	v.ignored = lists.Head(v.ignored, room)
}

// A previewFunc receives one preview at a time. An error ends the reading, and is returned to the caller.
type previewFunc func(*preview) error

// walkPreviews calls eachPreview for all Redis keys of the given readers.
func (rc *Reconciler) walkPreviews(ctx context.Context, readers route.Routes, visit previewFunc) error {
	return rc.Job.WalkKeys(ctx, readers, func(readerIndex int, keys []string, _ float64) error {
		return rc.eachPreview(ctx, readers[readerIndex], keys, visit)
	})
}

// eachPreview reads the named Redis keys without changing them, and calls visit with one preview at a time. The
// previews include the changes of all mappings that share these keys with r.
func (rc *Reconciler) eachPreview(
	ctx context.Context, r *route.Route, names []string, visit previewFunc,
) error {
	keys, rejected := parseKeyNames(r, lists.Distinct(names))
	if err := visit(rejected); err != nil {
		return err
	}

	switch {
	case r.Take && r.Mapper.Type == rows.Stream:
		return eachKey(keys, func(key string) error { return rc.previewTakeStream(ctx, r, key, visit) })
	case !r.IsPaged:
		return rc.previewValues(ctx, r, keys, visit)
	case r.Take && r.TakesFromRight:
		return eachKey(keys, func(key string) error { return rc.previewListFromRight(ctx, r, key, visit) })
	default:
		return rc.previewPages(ctx, r, batch.KeyNames(keys), visit)
	}
}

// eachKey calls read with the name of each Redis key, until it fails.
func eachKey(keys []batch.DirtyKey, read func(key string) error) error {
	for _, key := range keys {
		if err := read(key.Key); err != nil {
			return err
		}
	}
	return nil
}

// parseKeyNames converts the placeholders in the names of Redis keys to column values. It returns the valid keys,
// and a preview of the others, such as "views:abc" for an integer column.
func parseKeyNames(r *route.Route, names []string) (valid []batch.DirtyKey, rejected *preview) {
	rejected = &preview{}
	for _, name := range names {
		// A take mapping leaves an invalid key alone, whereas any other parks it.
		if r.Take {
			if bad := r.Mapper.CheckKey(name); bad != nil {
				rejected.ignore(r, &rows.Item{Key: name}, bad)
				continue
			}
		}

		placeholders, _ := r.Match(name)
		pkPrefix, bad := r.ParsePlaceholders(placeholders)
		if bad != nil {
			rejected.parkKey(r, name, bad)
			continue
		}
		valid = append(valid, batch.DirtyKey{Key: name, PKPrefix: pkPrefix})
	}
	return valid, rejected
}

// previewValues previews keys whose values are read whole.
func (rc *Reconciler) previewValues(
	ctx context.Context, r *route.Route, keys []batch.DirtyKey, visit previewFunc,
) error {
	for len(keys) > 0 {
		values, err := rc.readFirstValues(ctx, r, batch.KeyNames(keys))
		if err != nil {
			return err
		}

		v := &preview{}
		for i := range values {
			v.addWholeKey(r, &keys[i], &values[i])
		}
		if err := visit(v); err != nil {
			return err
		}
		keys = keys[len(values):]
	}
	return nil
}

// readFirstValues reads the values of as many keys as fit into one batch.
func (rc *Reconciler) readFirstValues(
	ctx context.Context, r *route.Route, keys []string,
) ([]rows.Value, error) {
	if r.Take {
		return rc.Job.Readers[r.Rank].ReadValues(ctx, keys, batch.MaxBytes)
	}
	// Unlike ReadValues, this also reads the unmapped fields of a hash that lacks a mapped one, because the
	// missing value may be there under another name.
	return rc.Job.Readers[r.Rank].ReadForRows(ctx, keys, batch.MaxBytes)
}

// previewPages previews keys whose fields, members or elements are read in pages.
func (rc *Reconciler) previewPages(
	ctx context.Context, r *route.Route, keys []string, visit previewFunc,
) error {
	// A page carries only the cursor of its successor, so remember that until the successor arrives.
	nextCursors := make(map[string]string)
	return rc.Job.Redis.WalkPages(ctx, r.Mapper.Type, keys, func(pages []source.ItemPage) error {
		v := &preview{cursors: make(map[string]string)}
		for _, page := range pages {
			v.cursors[page.Key] = nextCursors[page.Key]
			nextCursors[page.Key] = page.Next
			v.addPage(r, &page)
		}
		return visit(v)
	})
}
