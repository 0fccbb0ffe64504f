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

// A mapping overwrites its columns by default. If Redis holds a delta, such as 3 new views, and the row holds a
// running total of 500, a flush destroys that total. The sign of this mistake is that a flush would decrease
// most of a column's numbers.

// ReplacesNumbers reports whether a mapping could overwrite a running total with a delta.
func ReplacesNumbers(r *route.Route) bool { return len(findPossibleTotals(r)) > 0 }

// LoweringWarning returns a warning if flushing a sample of a mapping's entries would decrease most values of a
// column. Otherwise, it returns "". If a read fails, it uses the entries compared so far.
func (rc *Reconciler) LoweringWarning(ctx context.Context, r *route.Route) string {
	totals := findPossibleTotals(r)
	if len(totals) == 0 {
		return ""
	}

	rc.countDecreases(ctx, r, totals)
	for _, total := range totals {
		if total.decreases.IsMost() {
			return formatLoweringWarning(r, total.decreases)
		}
	}
	return ""
}

// A possibleTotal is a column that may hold running totals.
type possibleTotal struct {
	cellIndex int             // the column's index in a table row
	decreases *value.Lowering // filled in by countDecreases
}

// findPossibleTotals returns the numeric columns that a mapping overwrites without an explicit merge: replace.
func findPossibleTotals(r *route.Route) []possibleTotal {
	onlyAppends := r.Mapper.Type == rows.Stream || r.Table.Write == dialect.Insert
	hasRowPerElement := r.ReplacesSet || r.HasPath
	if r.IsCustom() || r.Create || onlyAppends || hasRowPerElement {
		return nil
	}

	var totals []possibleTotal
	for i, column := range r.Table.Columns {
		hasMergeRule := column.Merge != ""
		if hasMergeRule || !value.MayBeTotal(column.Name, column.Type) {
			continue
		}

		// In a table row, these columns follow the primary key.
		cellIndex := len(r.Table.Key) + i
		replacesOnPurpose := r.Mapper.Column(cellIndex).Overwrites
		if !replacesOnPurpose {
			totals = append(totals, possibleTotal{
				cellIndex: cellIndex,
				decreases: &value.Lowering{Column: column.Name},
			})
		}
	}
	return totals
}

// countDecreases compares a sample of a mapping's entries with their stored rows, and updates totals.
func (rc *Reconciler) countDecreases(ctx context.Context, r *route.Route, totals []possibleTotal) {
	keys := rc.findMarkedKeys(ctx, r)
	workerSearchesKeys := r.Scan > 0 || r.IsPolled
	if workerSearchesKeys {
		keys = rc.Job.FindSomeKeys(ctx, r.Reader(), sampleEntries)
	}

	// An error only makes the sample smaller.
	_ = rc.eachSampledEntry(ctx, r, keys, func(change *batch.Change, stored []any) {
		if stored == nil {
			return
		}
		for _, total := range totals {
			total.decreases.Compare(change.Mark.Key, stored[total.cellIndex], change.Cells[total.cellIndex])
		}
	})
}

func formatLoweringWarning(r *route.Route, decreases *value.Lowering) string {
	advice := "if they are increments, set take: true in the mapping and merge: add in the column"
	switch {
	case r.Mapper.Counted != "":
		advice = "if the Redis keys lack older members, add those first"
	case r.Take:
		advice = "if they are increments, set merge: add in the column"
	}
	return fmt.Sprintf("%s; %s; to keep the larger number, set merge: max; if this is meant, merge: replace ends the warning",
		decreases, advice)
}
