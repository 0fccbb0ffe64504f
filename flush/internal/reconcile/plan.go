package reconcile

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A plan is a dry run of a pass. It has four steps:
//
//  1. Check that each mapping can write to its table (this file).
//  2. Plan the keys that are already known to be dirty (plan_dirty.go).
//  3. Plan the keys that a worker would find by scanning (plan_walk.go).
//  4. Plan the deletion of rows whose entries were removed (surplus.go).
//
// Steps 2 and 3 convert their keys to rows, which planRows compares with the database (plan_rows.go).

// PlanOptions holds the fields of flush.PlanOptions, with their defaults already applied.
type PlanOptions struct {
	Keys     int // limit on the keys or entries to examine; 0 means no limit
	Changes  int // limit on the examples in each list
	Marks    int // estimated number of dirty keys, for progress reports
	Progress func(Progress)
}

func (o *PlanOptions) hasKeyLimit() bool { return o.Keys > 0 }

// A Plan describes what a pass would do now.
type Plan struct {
	Keys     int             // dirty keys examined
	Unmapped int             // dirty keys that match no mapping
	Entries  int             // keys and entries examined that weren't individually marked
	Tables   []TablePlan     // one for each mapping
	Parked   []batch.Parking // examples of what would be parked
}

// A TablePlan is one mapping's part of a Plan. Its counts are Redis keys or entries.
type TablePlan struct {
	Table string // the mapping's name
	SQL   string // the statements that a pass would run
	DDL   string // the statement that would create a missing table

	Insert  int // have no row yet
	Update  int // differ from their row
	Same    int // match their row
	Delete  int // their rows would be deleted
	Missing int // no longer exist, but keep their rows
	Park    int // would be parked
	Held    int // held back because the mapping is paused or blocked
	Run     int // would be passed to the user's SQL or function
	NoRow   int // counted in Park or Drop because an update finds no row
	Drop    int // would be discarded
	Take    int // would be consumed, including parked and dropped ones
	Stay    int // don't match the mapping, and stay in Redis

	Changes   []RowChange // examples of the writes
	Staying   []Staying   // examples of Stay
	Lost      []string    // fields that would be consumed although no column stores them
	Unmatched route.Unmatched
	HasMore   bool  // PlanOptions.Keys left some entries unexamined
	Problem   error // why the mapping can't write
}

// isBlocked reports whether the mapping has a problem that a migration does not solve. DDL is set only if the problem
// is a missing table that a migration would create.
func (t *TablePlan) isBlocked() bool { return t.Problem != nil && t.DDL == "" }

// maxLost limits TablePlan.Lost. If field names contain IDs, the list would otherwise grow with every entry.
const maxLost = 200

// addLostFields adds the unmapped fields of some taken entries.
func (t *TablePlan) addLostFields(taken []batch.Change) {
	for _, change := range taken {
		for _, name := range change.Route.Mapper.ListUnmapped(change.Item) {
			if len(t.Lost) < maxLost && !slices.Contains(t.Lost, name) {
				t.Lost = append(t.Lost, strings.Clone(name)) // a substring would keep a large value in memory
			}
		}
	}
}

// Staying describes a Redis key or entry that a worker would ignore.
type Staying struct{ Key, Entry, Reason string }

// A RowChange describes what a pass would do with one Redis key or entry.
type RowChange struct {
	Key     string // the Redis key
	Do      string // "insert", "update", "delete", "drop" or "run"
	Entry   string // the entry's name, if any
	Row     string // the primary key of an existing row
	Columns []ColumnChange
}

// A ColumnChange holds a column's value before and after a Change, formatted for display.
type ColumnChange struct{ Column, Old, New string }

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
	j := rc.Job
	control, err := j.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	p := &planner{
		Reconciler:        rc,
		opts:              opts,
		control:           control,
		plan:              &Plan{Tables: make([]TablePlan, len(j.Routes))},
		tables:            make(map[string]*TablePlan),
		seen:              make(map[*route.Route]int),
		surplusCandidates: make(map[*route.Route][]string),
		planned:           make(map[string][]any),
	}
	for i, r := range j.Routes {
		p.plan.Tables[i] = p.describeTable(ctx, r)
		p.tables[r.Name] = &p.plan.Tables[i]
		if err := p.recordTakeProblem(ctx, r); err != nil {
			return nil, err
		}
	}
	if err := p.planDirty(ctx); err != nil {
		return p.plan, err
	}
	if err := p.planWalked(ctx); err != nil {
		return p.plan, err
	}
	return p.plan, p.planSurplus(ctx)
}

// describeTable starts a mapping's plan with the SQL that a worker would run, and any problem that prevents writes.
func (p *planner) describeTable(ctx context.Context, r *route.Route) TablePlan {
	t := TablePlan{Table: r.Name, Problem: p.Sink.ProbeTarget(ctx, r)}
	if errors.Is(t.Problem, dialect.ErrNoTable) && r.Create {
		t.DDL = p.Sink.CreateTable(r)
	}
	if t.Problem == nil && !r.IsMirror {
		t.Problem = p.Sink.CheckWrites(ctx, r)
	}
	for _, statement := range r.SQL {
		t.SQL += strings.TrimRight(statement, "; \n") + ";\n"
	}
	if !r.IsCustom() {
		t.SQL = p.Sink.Tables.Describe(r.Table) // uses the columns that ProbeTarget has read above
	}
	return t
}

// recordTakeProblem records any problem, other than the table itself, that would keep a worker from consuming entries.
func (p *planner) recordTakeProblem(ctx context.Context, r *route.Route) error {
	t := p.tables[r.Name]
	if !r.Take || t.isBlocked() {
		return nil
	}
	if p.control.RestoredAt() > 0 {
		//lint:ignore ST1005 Redis is a name.
		t.Problem = errors.New("Redis or the database was restored from an older snapshot, so these entries may already have been written; " +
			"no entries are consumed until you restore the newer data or run flush resume --accept-restored")
		return nil
	}
	problem, err := take.FindEviction(ctx, p.Job)
	if err != nil {
		return err
	}
	// Sink.Check fails without Lockkeeper's own tables, but a plan must work before the migration. This read, which names
	// no job, only tests whether they exist. Any error other than a missing privilege is assumed to mean that they don't.
	_, readErr := p.Sink.ReadPositions(ctx, "")
	migrated := readErr == nil || p.Sink.Tables.LacksPrivilege(p.Sink.Code(readErr))
	if problem == nil && migrated {
		problem = p.Sink.Check(ctx)
	}
	if problem != nil {
		t.Problem = problem
	}
	return nil
}

// countUnwritten counts the parts of a batch that yield no row: the keys and entries that would be parked, and the
// missing Redis keys whose rows are kept (b.Skips).
func (p *planner) countUnwritten(b *batch.Batch) {
	for _, park := range b.Parks {
		p.countParking(park)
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

func (p *planner) countParking(park batch.Parking) {
	if park.Table == "" { // the key matches no mapping
		p.plan.Unmapped++
	} else {
		p.tables[park.Table].Park++
	}
	if len(p.plan.Parked) < p.opts.Changes {
		p.plan.Parked = append(p.plan.Parked, park)
	}
}
