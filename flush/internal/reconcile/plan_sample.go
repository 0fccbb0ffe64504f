package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// PlanSample plans the first entries of some of a reader's Redis keys, whether or not they are dirty. The result has a
// TablePlan for each mapping of the reader's family, in order. Unlike Plan, it doesn't check that a worker could write.
func (rc *Reconciler) PlanSample(ctx context.Context, reader *route.Route, keys []string) (*Plan, error) {
	ctx, cancel := context.WithTimeout(ctx, sampleTime)
	defer cancel()

	opts := PlanOptions{Keys: sampleEntries, Changes: 1, Progress: func(Progress) {}}
	p := newPlanner(rc, reader.Family, opts, ledger.Control{})
	for i, r := range reader.Family {
		table := &p.plan.Tables[i]
		p.tables[r.Name] = table
		p.recordTableProblem(ctx, r, table)
	}
	return p.plan, p.planKeys(ctx, reader, keys)
}
