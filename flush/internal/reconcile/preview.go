package reconcile

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A preview holds the rows that a worker would build from some keys, or from one page of them.
type preview struct {
	batch.Batch
	ignored []batch.Parking   // keys and entries that don't match, and stay in Redis
	cursors map[string]string // for each Redis key, the cursor at which its page was read
}

// eachPreview reads the named Redis keys without changing them, and calls f with one preview at a time. The previews
// include the rows of all mappings that share these keys with r.
func (rc *Reconciler) eachPreview(ctx context.Context, r *route.Route, names []string, f func(*preview) error) error {
	v := &preview{}
	var keys []batch.DirtyKey
	for _, name := range lists.Distinct(names) {
		if r.Take { // a worker leaves a Redis key alone if its name is invalid for the column types
			if bad := r.Mapper.CheckKey(name); bad != nil {
				v.ignore(r, &rows.Item{Key: name}, bad)
				continue
			}
		}
		parts, _ := r.Match(name)
		if key, ok := v.ParseKey(r, ledger.Mark{Key: name}, parts); ok {
			keys = append(keys, key)
		}
	}
	if err := f(v); err != nil { // so far, v has only the keys whose names were rejected
		return err
	}
	switch {
	case r.Take && r.Mapper.Type == rows.Stream:
		return rc.previewUntaken(ctx, r, batch.KeyNames(keys), f)
	case !r.IsPaged:
		return rc.previewValues(ctx, r, keys, f)
	case r.Take && r.TakesFromRight:
		for _, key := range keys {
			if err := rc.previewFromRight(ctx, r, key.Key, f); err != nil {
				return err
			}
		}
		return nil
	default:
		return rc.previewPages(ctx, r, batch.KeyNames(keys), f)
	}
}

// previewValues previews keys whose values are read whole.
func (rc *Reconciler) previewValues(ctx context.Context, r *route.Route, keys []batch.DirtyKey, f func(*preview) error) error {
	// ReadValues reads only the mapped fields. ReadForRows adds the other fields of a hash that lacks a mapped one.
	read := rc.Job.Readers[r.Rank].ReadForRows
	if r.Take {
		read = rc.Job.Readers[r.Rank].ReadValues
	}
	for len(keys) > 0 {
		values, err := read(ctx, batch.KeyNames(keys), batch.MaxBytes)
		if err != nil {
			return err
		}
		v := &preview{}
		for i := range values {
			if r.Take && values[i].Type == r.Mapper.Type {
				v.addTaken(r, r.Mapper.ItemOf(keys[i].Key, &values[i]))
			} else if values[i].Exists() {
				v.AddValue(r, keys[i], &values[i])
			}
		}
		if err := f(v); err != nil {
			return err
		}
		keys = keys[len(values):] // a read stops early at its byte limit
	}
	return nil
}

// previewPages previews keys whose fields, members or elements are read in pages.
func (rc *Reconciler) previewPages(ctx context.Context, r *route.Route, keys []string, f func(*preview) error) error {
	cursors := make(map[string]string)
	return rc.Job.Redis.WalkPages(ctx, r.Mapper.Type, keys, func(pages []source.ItemPage) error {
		v := &preview{cursors: make(map[string]string)}
		for _, page := range pages {
			v.cursors[page.Key] = cursors[page.Key]
			cursors[page.Key] = page.Next
			v.addPage(r, &page)
		}
		return f(v)
	})
}

// previewFromRight reads a list backward. Redis may return a shorter page than requested, so it adapts the page size.
func (rc *Reconciler) previewFromRight(ctx context.Context, r *route.Route, key string, f func(*preview) error) error {
	whole, err := rc.Job.Redis.ReadSize(ctx, rows.List, key)
	if err != nil {
		return err
	}
	end := max(1, whole.Size) // read at least one page, which reveals a Redis key of the wrong type
	pageSize := source.MaxKeys
	for end > 0 {
		start := max(0, end-pageSize)
		cursors := map[string]string{key: strconv.Itoa(start)}
		var reader source.PageReader
		pages, err := reader.Read(ctx, rc.Job.Redis, rows.List, []string{key}, cursors)
		if err != nil {
			return err
		}
		page := &pages[0]
		truncated := page.Next != "" && len(page.Items) < end-start
		if truncated { // the page lacks its rightmost elements, which must come first
			pageSize = max(1, len(page.Items))
			continue
		}
		page.Items = lists.Head(page.Items, end-start)
		slices.Reverse(page.Items)
		v := &preview{}
		v.addPage(r, page)
		if err := f(v); err != nil {
			return err
		}
		end = start
		pageSize = min(source.MaxKeys, growPageSize(pageSize))
	}
	return nil
}

// previewUntaken calls f for the entries that a worker would take from streams, some at a time.
func (rc *Reconciler) previewUntaken(ctx context.Context, r *route.Route, keys []string, f func(*preview) error) error {
	after := ""
	for len(keys) > 0 {
		untaken, err := rc.Job.Ledger.ReadUntaken(ctx, keys[0], r.Group, after)
		if err != nil {
			return err
		}
		v := &preview{}
		if untaken.MismatchReason != "" {
			v.Parks = append(v.Parks, batch.NewParking(r.Name, ledger.Mark{Key: keys[0]}, "", r.Mapper.ExplainMismatch(untaken.MismatchReason)))
		}
		for i := range untaken.Items {
			v.addTaken(r, &untaken.Items[i])
		}
		if err := f(v); err != nil {
			return err
		}
		after = untaken.Next
		if after == "" { // this stream has no more entries
			keys = keys[1:]
		}
	}
	return nil
}

// FindUntaken returns a key from which a worker would take entries now, or "".
func (rc *Reconciler) FindUntaken(ctx context.Context, takers route.Routes) (key string, err error) {
	err = rc.Job.WalkKeys(ctx, takers, func(i int, keys []string, _ float64) error {
		return rc.eachPreview(ctx, takers[i], keys, func(v *preview) error {
			if len(v.Changes) > 0 {
				key = v.Changes[0].Mark.Key
				return errStopWalk
			}
			for _, p := range v.Parks {
				if p.Kind == ledger.TakenEntry { // a retry would write it
					key = p.Mark.Key
					return errStopWalk
				}
			}
			return nil
		})
	})
	return key, ignoreStop(err)
}

// previewStream calls f for all entries of a stream, some at a time.
func (rc *Reconciler) previewStream(ctx context.Context, r *route.Route, key batch.DirtyKey, f func(*preview) error) error {
	after := ""
	for {
		tail, err := rc.Job.Redis.ReadTail(ctx, key.Key, after)
		if err != nil {
			return err
		}
		if tail == nil {
			return nil
		}
		v := &preview{}
		v.AddValue(r, key, &rows.Value{Type: rows.Stream, Tail: tail})
		if err := f(v); err != nil {
			return err
		}
		if !tail.HasMore {
			return nil
		}
		after = tail.LastID()
	}
}

// changesOf returns only the rows of r, leaving out those of other mappings that share its Redis keys.
func (v *preview) changesOf(r *route.Route) []batch.Change {
	if len(r.Family) == 1 {
		return v.Changes
	}
	return slices.DeleteFunc(slices.Clone(v.Changes), func(change batch.Change) bool { return change.Route != r })
}

// errStopWalk is returned by a callback to end a walk early. It isn't a failure.
var errStopWalk = errors.New("enough entries")

func ignoreStop(err error) error {
	if errors.Is(err, errStopWalk) {
		return nil
	}
	return err
}
