package reconcile

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// ReplacesNumbers reports whether a mapping could overwrite a running total with a delta.
func ReplacesNumbers(r *route.Route) bool { return len(replacedNumbers(r)) > 0 }

// replacedNumbers finds the numeric columns that may hold running totals, and that the mapping overwrites without an
// explicit merge: replace. It returns an empty tally for each, keyed by the column's index in a row.
func replacedNumbers(r *route.Route) map[int]*value.Lowering {
	onlyAppends := r.Mapper.Type == rows.Stream || r.Table.Write == dialect.Insert
	hasRowPerElement := r.ReplacesSet || r.HasPath
	if r.IsCustom() || r.Create || onlyAppends || hasRowPerElement {
		return nil
	}
	tallies := make(map[int]*value.Lowering)
	for n, c := range r.Table.Columns {
		cellIndex := len(r.Table.Key) + n // the primary key comes first
		if c.Merge == "" && value.MayBeTotal(c.Name, c.Type) && !r.Mapper.Column(cellIndex).Overwrites {
			tallies[cellIndex] = &value.Lowering{Column: c.Name}
		}
	}
	return tallies
}

// LoweringWarning returns a warning if flushing a sample of a mapping's entries would decrease most values of a column,
// which suggests that deltas are about to overwrite running totals. Otherwise, it returns "". If a read fails, it uses
// the entries compared so far.
func (rc *Reconciler) LoweringWarning(ctx context.Context, r *route.Route) string {
	tallies := replacedNumbers(r)
	if len(tallies) == 0 {
		return ""
	}
	keys := rc.findMarkedKeys(ctx, r)
	if r.Scan > 0 || r.IsPolled {
		keys = rc.Job.FindSomeKeys(ctx, r.Reader(), sampleEntries)
	}
	_ = rc.eachSampledEntry(ctx, r, keys, func(change *batch.Change, stored []any) {
		for cellIndex, tally := range tallies {
			if stored != nil {
				tally.Compare(change.Mark.Key, stored[cellIndex], change.Cells[cellIndex])
			}
		}
	})
	for cellIndex := range r.Mapper.Width() {
		if tally := tallies[cellIndex]; tally != nil && tally.IsMost() {
			settings := "take: true in the mapping and merge: add"
			if r.Take {
				settings = "merge: add"
			}
			return fmt.Sprintf("%s; if they are increments, set %s in the column; to keep the larger number, set merge: max; if this is meant, merge: replace ends the warning", tally, settings)
		}
	}
	return ""
}
