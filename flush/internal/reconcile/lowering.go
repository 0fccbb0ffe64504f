package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A mapping overwrites its columns by default. If Redis holds a delta, such as 3 new views, and the row holds a
// running total of 500, a flush destroys that total. The sign of this mistake is that a flush would decrease
// most of a column's numbers.

// FindLowering returns a finding for each of the given columns in which flushing a sample of a mapping's entries would
// decrease most values. If a read fails, it uses the entries compared so far.
func (rc *Reconciler) FindLowering(ctx context.Context, r *route.Route, totals []route.PossibleTotal) []flushstate.Finding {
	if len(totals) == 0 || r.Create {
		return nil
	}

	var findings []flushstate.Finding
	for _, decreases := range rc.countDecreases(ctx, r, totals) {
		if !decreases.IsMost() {
			continue
		}
		findings = append(findings, flushstate.Finding{
			Code:   flushstate.CodeLowering,
			Column: decreases.Column,
			// Small decreases are normal for a stock level or a balance, but suggest that a count lacks older members.
			IsWarning: decreases.IsSteep() || r.Mapper.Counted != "",
			Problem:   decreases.String(),
			Remedy:    adviseOnLowering(r),
		})
	}
	return findings
}

// countDecreases compares a sample of a mapping's entries with their stored rows.
func (rc *Reconciler) countDecreases(ctx context.Context, r *route.Route, totals []route.PossibleTotal) []*value.Lowering {
	keys := rc.findMarkedKeys(ctx, r)
	workerSearchesKeys := r.Scan > 0 || r.IsPolled
	if workerSearchesKeys {
		keys = rc.Job.FindSomeKeys(ctx, r.Reader(), sampleEntries)
	}

	decreases := lists.Map(totals, func(t route.PossibleTotal) *value.Lowering { return &value.Lowering{Column: t.Column} })
	// An error only makes the sample smaller.
	_ = rc.EachSampledEntry(ctx, r, keys, func(change *batch.Change, stored []any) {
		if stored == nil {
			return
		}
		for i, total := range totals {
			decreases[i].Compare(change.Mark.Key, stored[total.CellIndex], change.Cells[total.CellIndex])
		}
	})
	return decreases
}

func adviseOnLowering(r *route.Route) string {
	advice := "if they are increments, set take: true in the mapping and merge: add in the column"
	switch {
	case r.Mapper.Counted != "":
		advice = "if the Redis keys lack older members, add those first"
	case r.Take:
		advice = "if they are increments, set merge: add in the column; for running totals, use follow: true or scan instead of take"
	}
	return advice + "; for records such as high scores, set merge: max, which discards every smaller number; " +
		"if this is meant, merge: replace ends the warning"
}
