package batch

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// markedBytesOf returns how many bytes of values a batch of marks reads. A worker needs some ten times as much: two
// batches are under way, the driver copies one of them, and the collector runs when the heap has doubled.
func markedBytesOf(batch int) int { return min(max(batch, source.MaxBulkKeys)*1536, MaxBytes) }

// Fill reads the values for the marks of a batch, until they have enough bytes, and makes rows of them.
func Fill(ctx context.Context, j *job.Job, b *Batch) error {
	if err := j.Ledger.InheritParkedDeletes(ctx, &b.Page); err != nil {
		return err
	}
	bytesLeft := markedBytesOf(j.Batch)
	for rank, keys := range routeMarks(j, b) {
		switch r := j.Routes[rank]; {
		case len(keys) == 0:
		case r.Take:
			b.MarksToTake[r] = keys
		case r.IsPaged:
			if err := b.Pager.readPages(ctx, j.Redis, b, r, keys); err != nil {
				return err
			}
		default:
			keys, err := b.Pager.readAhead(ctx, j.Redis, b, r, keys)
			if err != nil {
				return err
			}
			values, err := j.Readers[rank].ReadForRows(ctx, KeyNames(keys), bytesLeft)
			if err != nil {
				return err
			}
			bytesLeft -= rows.Size(values...)
			first := len(b.Rows)
			b.addValues(r, keys, values)
			if r.Mapper.ExactKey {
				sortRows(b.Rows[first:])
			}
		}
	}
	return nil
}

// routeMarks returns the keys to read, by the rank of their routes. Deleted keys are among them, because they may
// exist again. It parks the keys that can have no row, and puts those of paused mappings aside.
func routeMarks(j *job.Job, b *Batch) [][]Key {
	routed := make([][]Key, len(j.Routes))
	pauses := b.Control.Pauses()
	for _, m := range b.Marks {
		r, parts := j.Routes.Match(m.Key)
		if r == nil {
			b.parkMark("", m, "no mapping fits this key")
		} else if _, paused := pauses[r.Name]; paused {
			b.DeferMark(j.Keys.Held(r.Name), m)
		} else if key, ok := b.ParseKey(r, m, parts); ok {
			if routed[r.Rank] == nil {
				routed[r.Rank] = make([]Key, 0, len(b.Marks))
			}
			routed[r.Rank] = append(routed[r.Rank], key)
		}
	}
	return routed
}
