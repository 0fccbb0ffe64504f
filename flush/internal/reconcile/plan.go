package reconcile

import (
	"context"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A plan is a dry run of a pass. It has four steps:
//
//  1. Check that each mapping can write to its table (plan_mapping.go).
//  2. Plan the keys that are already known to be dirty (plan_dirty.go).
//  3. Plan the keys that a worker would find by scanning (plan_walk.go).
//  4. Plan the deletion of rows whose entries were removed (surplus.go).
//
// Steps 2 and 3 convert their keys to changes, which planChanges compares with the database (plan_rows.go).

// PlanOptions holds the fields of flush.PlanOptions, with their defaults already applied.
type PlanOptions struct {
	Keys     int // limit on the keys or entries to examine; 0 means no limit
	Changes  int // limit on the examples in each list
	Marks    int // estimated number of dirty keys, for progress reports
	Progress func(Progress)
}

func (o *PlanOptions) hasKeyLimit() bool { return o.Keys > 0 }

// A planner makes a Plan.
type planner struct {
	*Reconciler
	opts    PlanOptions
	control ledger.Control
	plan    *Plan
	tables  map[string]*TablePlan // the elements of plan.Tables, by mapping name

	seen              map[*route.Route]int      // number of entries examined, by the route that reads them
	surplusCandidates map[*route.Route][]string // dirty keys that planSurplus checks for removed entries
	planned           map[string][]any          // rows as the changes so far would leave them, by plannedRowID
	plannedBytes      int                       // estimated size of planned
}

// Plan says what a pass would do now, and writes nothing. After an error it may return what it has so far.
func (rc *Reconciler) Plan(ctx context.Context, opts PlanOptions) (*Plan, error) {
	control, err := rc.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	p := newPlanner(rc, rc.Job.Routes, opts, control)

	if err := p.startTablePlans(ctx); err != nil {
		return nil, err
	}
	if err := p.planDirty(ctx); err != nil {
		return p.plan, err
	}
	if err := p.planWalked(ctx); err != nil {
		return p.plan, err
	}
	p.findInserters()
	return p.plan, p.planSurplus(ctx)
}

// findInserters finds the updates without a row that would wait for another mapping's pending inserts.
// They still count as parked or dropped, because the plan doesn't know which rows will arrive. But the usual advice is
// replaced, because an upsert would take the place of those inserts.
func (p *planner) findInserters() {
	for _, r := range p.Job.Routes {
		table := p.tables[r.Name]
		if table.NoRow == 0 {
			continue
		}
		table.Inserters = p.Job.Routes.Filter(func(other *route.Route) bool {
			t := p.tables[other.Name]
			hasUnplannedKeys := other.Scan > 0 && !IsWalked(other.Reader())
			return (t.Insert+t.Run+t.Held > 0 || hasUnplannedKeys) && other.MayInsertInto(r.Table.Name)
		}).Names()
		if len(table.Inserters) == 0 {
			continue
		}

		wait := "it waits for the mapping " + strings.Join(table.Inserters, " or ") + ", and is parked only if that doesn't insert the row"
		for i := range p.plan.Parked {
			if example := &p.plan.Parked[i]; example.Table == r.Name {
				example.Reason = strings.Replace(example.Reason, batch.NoRowAdvice, wait, 1)
			}
		}
	}
}

// newPlanner returns a planner whose Plan.Tables has an element for each of routes.
func newPlanner(rc *Reconciler, routes route.Routes, opts PlanOptions, control ledger.Control) *planner {
	return &planner{
		Reconciler:        rc,
		opts:              opts,
		control:           control,
		plan:              &Plan{Tables: make([]TablePlan, len(routes))},
		tables:            make(map[string]*TablePlan),
		seen:              make(map[*route.Route]int),
		surplusCandidates: make(map[*route.Route][]string),
		planned:           make(map[string][]any),
	}
}

// countUnwritten counts the parts of a batch that yield no row: the keys and entries that would be parked, and the
// missing Redis keys whose rows are kept (b.Skips).
func (p *planner) countUnwritten(b *batch.Batch) {
	for _, park := range b.Parks {
		p.countParking(park)

		// A worker consumes an entry even if it then parks it, unless a problem with the table blocks the mapping.
		if park.Kind == ledger.TakenEntry && !p.tables[park.Table].isBlocked() {
			p.tables[park.Table].Take++
		}
	}

	for _, m := range b.Skips {
		if r, _ := p.Job.Routes.Match(m.Key); r != nil {
			p.tables[r.Name].Missing++
		}
	}
}

// countParking counts a Redis key or entry that a worker would park, and adds it to the examples.
func (p *planner) countParking(park batch.Parking) {
	matchesNoMapping := park.Table == ""
	if matchesNoMapping {
		p.plan.Unmapped++
	} else {
		p.tables[park.Table].countParked(park.Column, park.Reason)
	}
	if len(p.plan.Parked) < p.opts.Changes {
		p.plan.Parked = append(p.plan.Parked, park)
	}
}
