package reconcile

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/meaning"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// The limits of a sample.
const (
	sampleEntries      = 500                // applies separately to Redis keys, entries and stored rows
	maxExaminedEntries = 10 * sampleEntries // including entries that yield no row for the mapping
	sampleTime         = 4 * time.Second
)

// ReadSample implements meaning.Tables. It reads some entries with their stored rows, the first rows of the table, and
// the names of the columns that have defaults. If one of these reads fails, it still returns the results of the others,
// along with the first error.
func (rc *Reconciler) ReadSample(ctx context.Context, r *route.Route) (s meaning.Sample, err error) {
	keys := append(rc.findMarkedKeys(ctx, r), rc.Job.FindSomeKeys(ctx, r.Reader(), sampleEntries)...)
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	entriesErr := rc.eachSampledEntry(ctx, r, keys, func(change *batch.Change, stored []any) {
		s.Entries = append(s.Entries, change.Cells)
		s.Stored = append(s.Stored, stored)
	})
	rowsErr := rc.eachRowPage(ctx, r, func(page [][]any) error {
		s.Rows = append(s.Rows, page...)
		if len(s.Rows) >= sampleEntries {
			return errStopWalk
		}
		return nil
	})
	outline, outlineErr := rc.Sink.Tables.ReadOutline(ctx, rc.Sink.DB, r.Table.Name)
	if outline != nil {
		for _, c := range outline.Columns {
			if c.HasDefault {
				s.Defaults = append(s.Defaults, c.Name)
			}
		}
	}
	if entriesErr != nil {
		return s, entriesErr
	}
	if err := ignoreStop(rowsErr); err != nil {
		return s, err
	}
	return s, outlineErr
}

// findMarkedKeys reads the oldest keys in the dirty set, and returns those that belong to r. It returns nil if the read
// fails.
func (rc *Reconciler) findMarkedKeys(ctx context.Context, r *route.Route) (keys []string) {
	page, _ := rc.Job.Ledger.ReadPage(ctx, rc.Job.Keys.Dirty, 0, sampleEntries)
	for _, m := range page.Marks {
		if owner, _ := rc.Job.Routes.Match(m.Key); owner == r.Reader() {
			keys = append(keys, m.Key)
		}
	}
	return keys
}

// eachSampledEntry samples the first entries of the given Redis keys, and calls visit with each entry and its stored row.
// stored is nil if the table has no row for the entry.
func (rc *Reconciler) eachSampledEntry(ctx context.Context, r *route.Route, keys []string, visit func(change *batch.Change, stored []any)) error {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	seen := 0
	err := rc.eachPreview(ctx, r.Reader(), keys, func(v *preview) error {
		if seen >= sampleEntries {
			return errStopWalk
		}
		changes := v.changesOf(r)
		if r.HasPath { // each JSON element has its own table row, so it is sampled as an entry
			changes = splitElements(changes)
		}
		seen += len(changes)
		return rc.eachStored(ctx, r.Table, changes, func(change *batch.Change, stored [][]any) {
			if len(stored) == 0 {
				visit(change, nil)
				return
			}
			visit(change, stored[0])
		})
	})
	return ignoreStop(err)
}
