package reconcile

import (
	"cmp"
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// The limits of a sample.
const (
	sampleEntries      = 500                // applies separately to Redis keys, entries and stored rows
	maxExaminedEntries = 10 * sampleEntries // including entries that yield no row for the mapping
	sampleTime         = 4 * time.Second
)

// ReadSample implements configguard.Tables, which uses the sample to detect unsafe config changes.
//
// A sample has three independent parts: some entries with their stored rows, the first rows of the table, and the
// columns that have defaults. If one fails, ReadSample still returns the others, along with the first error.
func (rc *Reconciler) ReadSample(ctx context.Context, r *route.Route) (configguard.Sample, error) {
	keys := rc.findMarkedKeys(ctx, r)
	keys = append(keys, rc.Job.FindSomeKeys(ctx, r.Reader(), sampleEntries)...)

	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()

	var sample configguard.Sample
	entriesErr := rc.EachSampledEntry(ctx, r, keys, func(change *batch.Change, stored []any) {
		sample.Entries = append(sample.Entries, change.Cells)
		sample.Stored = append(sample.Stored, stored)
	})
	rowsErr := rc.addSampleRows(ctx, r, &sample)
	defaultsErr := rc.addSampleDefaults(ctx, r, &sample)
	return sample, cmp.Or(entriesErr, rowsErr, defaultsErr)
}

// findMarkedKeys reads the oldest keys in the dirty set, and returns those that belong to r. It returns nil if the read
// fails.
func (rc *Reconciler) findMarkedKeys(ctx context.Context, r *route.Route) (keys []string) {
	dirty, _ := rc.Job.Ledger.ReadOldestDirtyKeys(ctx, sampleEntries)
	for _, key := range dirty {
		if _, matches := r.Reader().Match(key); !matches {
			continue // this is much cheaper than asking every mapping
		}
		if owner, _ := rc.Job.Routes.Match(key); owner == r.Reader() {
			keys = append(keys, key)
		}
	}
	return keys
}

// addSampleRows adds the first rows of the table.
func (rc *Reconciler) addSampleRows(ctx context.Context, r *route.Route, sample *configguard.Sample) error {
	err := rc.eachRowPage(ctx, r, func(page [][]any) error {
		sample.Rows = append(sample.Rows, page...)
		if len(sample.Rows) >= sampleEntries {
			return errStopWalk
		}
		return nil
	})
	return ignoreStop(err)
}

// addSampleDefaults adds the names of the columns that have defaults.
func (rc *Reconciler) addSampleDefaults(ctx context.Context, r *route.Route, sample *configguard.Sample) error {
	outline, err := rc.Sink.Tables.ReadOutline(ctx, rc.Sink.DB, r.Table.Name)
	if err != nil {
		return err
	}
	if tableExists := outline != nil; !tableExists {
		return nil
	}

	for _, column := range outline.Columns {
		if column.HasDefault {
			sample.Defaults = append(sample.Defaults, column.Name)
		}
	}
	return nil
}

// EachSampledEntry calls visit with the first entries of the given Redis keys, each with its stored row.
// stored is nil if the table has no row for the entry.
func (rc *Reconciler) EachSampledEntry(
	ctx context.Context, r *route.Route, keys []string, visit func(change *batch.Change, stored []any),
) error {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()

	visitFirstRow := func(change *batch.Change, stored [][]any) {
		var first []any
		if len(stored) > 0 {
			first = stored[0]
		}
		visit(change, first)
	}

	sampled := 0
	err := rc.eachPreview(ctx, r.Reader(), keys, func(v *preview) error {
		if sampled >= sampleEntries {
			return errStopWalk
		}

		changes := v.changesOf(r)
		if r.HasPath {
			// Each JSON element has its own table row, so it is sampled as an entry.
			changes = splitElements(changes)
		}
		sampled += len(changes)
		return rc.eachStored(ctx, r.Table, changes, visitFirstRow)
	})
	return ignoreStop(err)
}

// SampleItems returns the first items of the given Redis keys, for a mapping that doesn't read whole hashes.
func (rc *Reconciler) SampleItems(ctx context.Context, r *route.Route, keys []string) (items []rows.Item, err error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()

	// The change for a Redis key that is copied whole doesn't keep its items.
	if isCopiedWhole := !r.IsPaged && !r.Take && r.Mapper.Type != rows.Stream; isCopiedWhole {
		values, err := rc.readFirstValues(ctx, r.Reader(), keys)
		for i, v := range values {
			items = rows.AppendItems(items, v.Type, keys[i], v.Texts)
		}
		return items, err
	}

	err = rc.eachPreview(ctx, r.Reader(), keys, func(v *preview) error {
		if len(items) >= sampleEntries {
			return errStopWalk
		}
		for _, change := range v.changesOf(r) {
			if change.Item != nil {
				items = append(items, *change.Item)
			}
		}
		return nil
	})
	return items, ignoreStop(err)
}
