package reconcile

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// The limits of a sample.
const (
	sampleEntries = 100
	sampleTime    = 2 * time.Second
)

// CompareSample is that of meaning.Tables.
func (rc *Reconciler) CompareSample(ctx context.Context, r *route.Route, visit func(cells, stored []any)) error {
	keys := append(rc.findMarkedKeys(ctx, r), rc.Job.FindSomeKeys(ctx, r.Family[0], sampleEntries)...)
	return rc.compareKeys(ctx, r, keys, func(row *batch.Row, stored []any) { visit(row.Cells, stored) })
}

// findMarkedKeys returns the keys of a mapping among the oldest marks, or none after an error.
func (rc *Reconciler) findMarkedKeys(ctx context.Context, r *route.Route) (keys []string) {
	page, _ := rc.Job.Ledger.ReadPage(ctx, rc.Job.Keys.Dirty, 0, sampleEntries)
	for _, m := range page.Marks {
		if owner, _ := rc.Job.Routes.Match(m.Key); owner == r.Family[0] {
			keys = append(keys, m.Key)
		}
	}
	return keys
}

// compareKeys calls visit with the first entries of some keys, as far as they have one row each, and with that row.
func (rc *Reconciler) compareKeys(ctx context.Context, r *route.Route, keys []string, visit func(row *batch.Row, stored []any)) error {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()
	seen := 0
	return unlessEnough(rc.eachPreview(ctx, r.Family[0], keys, func(v *preview) error {
		if seen >= sampleEntries {
			return errEnough
		}
		list := v.rowsOf(r)
		if r.HasPath {
			list = splitElements(list)
		}
		seen += len(list)
		return rc.eachStored(ctx, r.Table, list, func(row *batch.Row, stored [][]any) {
			if len(stored) == 1 {
				visit(row, stored[0])
			}
		})
	}))
}
