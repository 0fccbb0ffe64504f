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

// replacedNumbers returns an empty tally, by column index, for each numeric column that the mapping overwrites. It
// skips columns with an explicit merge: replace.
func replacedNumbers(r *route.Route) map[int]*value.Lowering {
	if r.IsCustom() || r.Create || r.ReplacesSet || r.HasPath || r.Mapper.Type == rows.Stream || r.Table.Write == dialect.Insert {
		return nil
	}
	counts := make(map[int]*value.Lowering)
	for n, c := range r.Table.Columns {
		place := len(r.Table.Key) + n
		if c.Merge == "" && value.MayBeTotal(c.Name, c.Type) && !r.Mapper.Column(place).Overwrites {
			counts[place] = &value.Lowering{Column: c.Name}
		}
	}
	return counts
}

// LoweringWarning compares some entries of a mapping with their rows. It returns a warning if they would lower most
// numbers of a column, and otherwise "". An error only ends the comparison.
func (rc *Reconciler) LoweringWarning(ctx context.Context, r *route.Route) string {
	counts := replacedNumbers(r)
	if len(counts) == 0 {
		return ""
	}
	keys := rc.findMarkedKeys(ctx, r)
	if r.Scan > 0 || r.IsPolled {
		keys = rc.Job.FindSomeKeys(ctx, r.Reader(), sampleEntries)
	}
	_ = rc.compareKeys(ctx, r, keys, func(row *batch.Row, stored []any) {
		for place, count := range counts {
			if stored != nil {
				count.Compare(row.Mark.Key, stored[place], row.Cells[place])
			}
		}
	})
	for place := range r.Mapper.Width() {
		if count := counts[place]; count != nil && count.IsMost() {
			adds := "take: true in the mapping and merge: add"
			if r.Take {
				adds = "merge: add"
			}
			return fmt.Sprintf("%s; if they are increments, set %s in the column; to keep the larger number, set merge: max; if this is meant, merge: replace ends the warning", count, adds)
		}
	}
	return ""
}
