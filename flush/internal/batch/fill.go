package batch

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// readBudget returns how many bytes of values a batch of maxKeys keys may read. A worker needs about ten times as much
// memory: two batches are in flight, the driver copies one, and the garbage collector lets the heap double.
func readBudget(maxKeys int) int {
	const bytesPerKey = 1536
	// Even a small batch gets the budget of one full bulk request, which is about 1.5 MB.
	return min(max(maxKeys, source.MaxBulkKeys)*bytesPerKey, MaxBytes)
}

// Fill reads the values of a batch's dirty keys, up to a byte limit, and builds their rows.
func Fill(ctx context.Context, j *job.Job, b *Batch) error {
	if err := j.Ledger.AddParkedState(ctx, &b.Page); err != nil {
		return err
	}
	bytesLeft := readBudget(j.Batch)
	for rank, keys := range routeMarks(j, b) {
		if len(keys) == 0 {
			continue
		}
		r := j.Routes[rank]
		switch {
		case r.Take:
			b.MarksToTake[r] = keys
		case r.IsPaged:
			if err := b.Pager.readPages(ctx, j.Redis, b, r, keys); err != nil {
				return err
			}
		default:
			bytesRead, err := readValues(ctx, j, b, r, keys, bytesLeft)
			if err != nil {
				return err
			}
			bytesLeft -= bytesRead
		}
	}
	return nil
}

// readValues reads the Redis keys of a mapping that reads whole values or streams, and adds their rows to the batch.
// Keys beyond maxBytes are left for the next batch.
func readValues(ctx context.Context, j *job.Job, b *Batch, r *route.Route, keys []DirtyKey, maxBytes int) (bytesRead int, err error) {
	// The pager reads the streams that continue beyond a deferred entry, because only it knows where they left off.
	unread, err := b.Pager.readAhead(ctx, j.Redis, b, r, keys)
	if err != nil {
		return 0, err
	}
	values, err := j.Readers[r.Rank].ReadForRows(ctx, KeyNames(unread), maxBytes)
	if err != nil {
		return 0, err
	}
	bytesRead = rows.Size(values...)
	first := len(b.Changes)
	b.addValues(r, unread, values)
	// If the names of the Redis keys identify the rows, sort by them, so that transactions lock rows in the same order.
	if r.Mapper.ExactKey {
		sortChanges(b.Changes[first:])
	}
	return bytesRead, nil
}

// routeMarks returns the keys to read, indexed by Route.Rank. It includes deleted keys, which may have been recreated.
// It parks keys that can't have a row, and sets aside the keys of paused mappings.
func routeMarks(j *job.Job, b *Batch) [][]DirtyKey {
	routed := make([][]DirtyKey, len(j.Routes))
	pauses := b.Control.Pauses()
	for _, m := range b.Marks {
		r, parts := j.Routes.Match(m.Key)
		if r == nil {
			const noMapping = ""
			b.parkMark(noMapping, m, "no mapping matches this key")
			continue
		}
		if _, paused := pauses[r.Name]; paused {
			b.DeferMark(j.Keys.Held(r.Name), m)
			continue
		}
		key, ok := b.ParseKey(r, m, parts)
		if !ok {
			continue
		}
		if routed[r.Rank] == nil {
			routed[r.Rank] = make([]DirtyKey, 0, len(b.Marks))
		}
		routed[r.Rank] = append(routed[r.Rank], key)
	}
	return routed
}

// sortChanges sorts rows by their first ParentWidth cells, which come from the Redis key's name, so that all transactions
// acquire their locks in the same order. Only the entries of one stream can tie, and they stay in stream order.
func sortChanges(changes []Change) {
	slices.SortFunc(changes, func(a, b Change) int {
		order := rows.CompareKeys(a.Cells[:a.Route.Table.ParentWidth], b.Cells)
		if order != 0 || a.Entry == wholeKey {
			return order
		}
		return rows.CompareIDs(a.Entry, b.Entry)
	})
}
