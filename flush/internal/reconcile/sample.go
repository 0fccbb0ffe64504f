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
	sampleEntries      = 500
	maxExaminedEntries = 10 * sampleEntries // including entries that yield no row for the mapping
	sampleTime         = 4 * time.Second
)

// ReadSample implements meaning.Tables. Its three reads are independent: it returns whatever they found, along with
// the first error.
func (rc *Reconciler) ReadSample(ctx context.Context, r *route.Route) (s meaning.Sample, err error) {
	keys := append(rc.findMarkedKeys(ctx, r), rc.Job.FindSomeKeys(ctx, r.Reader(), sampleEntries)...)
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	entriesErr := rc.compareKeys(ctx, r, keys, func(row *batch.Row, stored []any) {
		s.Entries = append(s.Entries, row.Cells)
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

// findMarkedKeys returns the keys of a mapping among the oldest marks, or none after an error.
func (rc *Reconciler) findMarkedKeys(ctx context.Context, r *route.Route) (keys []string) {
	page, _ := rc.Job.Ledger.ReadPage(ctx, rc.Job.Keys.Dirty, 0, sampleEntries)
	for _, m := range page.Marks {
		if owner, _ := rc.Job.Routes.Match(m.Key); owner == r.Reader() {
			keys = append(keys, m.Key)
		}
	}
	return keys
}

// compareKeys calls visit with the first entries of some keys, and with the row of each or nil.
func (rc *Reconciler) compareKeys(ctx context.Context, r *route.Route, keys []string, visit func(row *batch.Row, stored []any)) error {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	seen := 0
	err := rc.eachPreview(ctx, r.Reader(), keys, func(v *preview) error {
		if seen >= sampleEntries {
			return errStopWalk
		}
		list := v.rowsOf(r)
		if r.HasPath {
			list = splitElements(list)
		}
		seen += len(list)
		return rc.eachStored(ctx, r.Table, list, func(row *batch.Row, stored [][]any) {
			if len(stored) == 0 {
				visit(row, nil)
				return
			}
			visit(row, stored[0])
		})
	})
	return ignoreStop(err)
}
