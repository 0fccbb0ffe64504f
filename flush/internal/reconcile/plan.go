package reconcile

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// PlanOptions holds the fields of flush.PlanOptions, with their defaults already applied.
type PlanOptions struct {
	Keys     int // limit on the keys or entries to examine; 0 means no limit
	Changes  int // limit on the examples in each list
	Marks    int // estimated number of dirty keys, for progress reports
	Progress func(Progress)
}

// Plan is documented at flush.Plan.
type Plan struct {
	Keys, Unmapped, Entries int
	Tables                  []TablePlan
	Parked                  []batch.Parking
}

// TablePlan is documented at flush.TablePlan.
type TablePlan struct {
	Table, SQL, DDL                                   string
	Insert, Update, Same, Delete, Missing, Park, Held int
	Run, NoRow, Drop, Take, Stay                      int
	Changes                                           []Change
	Staying                                           []Staying
	Lost                                              []string // the fields that would leave Redis, and that no column takes
	Unmatched                                         route.Unmatched
	HasMore                                           bool
	Problem                                           error
}

// isBlocked reports whether the mapping has a problem that a migration does not solve.
func (t *TablePlan) isBlocked() bool { return t.Problem != nil && t.DDL == "" }

// maxLost limits TablePlan.Lost, because the names of fields may be ids.
const maxLost = 200

// addLostFields adds the unmapped fields of some taken entries.
func (t *TablePlan) addLostFields(taken []batch.Row) {
	for _, row := range taken {
		for _, name := range row.Route.Mapper.ListUnmapped(row.Item) {
			if len(t.Lost) < maxLost && !slices.Contains(t.Lost, name) {
				t.Lost = append(t.Lost, strings.Clone(name)) // a substring would keep a large value in memory
			}
		}
	}
}

// These types hold a plan's examples. They are documented under the same names in package flush.
type (
	Staying      struct{ Key, Entry, Reason string }
	ColumnChange struct{ Column, Old, New string }
	Change       struct {
		Key, Do, Entry, Row string
		Columns             []ColumnChange
	}
)

// A planner makes a Plan.
type planner struct {
	*Reconciler
	opts    PlanOptions
	control ledger.Control
	plan    *Plan
	tables  map[string]*TablePlan // the elements of plan.Tables, by mapping name

	seen         map[*route.Route]int      // number of entries examined, by the route that reads them
	marked       map[*route.Route][]string // dirty keys that planSurplus checks for removed entries
	planned      map[string][]any          // rows as the changes so far would leave them, by plannedRowID
	plannedBytes int                       // estimated size of planned
}

// Plan says what a pass would do now, and writes nothing. After an error it may return what it has so far.
func (rc *Reconciler) Plan(ctx context.Context, opts PlanOptions) (*Plan, error) {
	j := rc.Job
	control, err := j.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	p := &planner{
		Reconciler: rc,
		opts:       opts,
		control:    control,
		plan:       &Plan{Tables: make([]TablePlan, len(j.Routes))},
		tables:     make(map[string]*TablePlan),
		seen:       make(map[*route.Route]int),
		marked:     make(map[*route.Route][]string),
		planned:    make(map[string][]any),
	}
	for i, r := range j.Routes {
		p.plan.Tables[i] = p.describeTable(ctx, r)
		p.tables[r.Name] = &p.plan.Tables[i]
		if err := p.checkTake(ctx, r); err != nil {
			return nil, err
		}
	}
	for _, set := range []string{j.Keys.Dirty, j.Keys.Waiting} {
		if err := p.planSet(ctx, set, nil); err != nil {
			return p.plan, err
		}
	}
	for _, r := range j.Routes {
		if err := p.planSet(ctx, j.Keys.Held(r.Name), p.tables[r.Name]); err != nil {
			return p.plan, err
		}
		if err := p.planListed(ctx, r); err != nil {
			return p.plan, err
		}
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
		t.SQL = p.Sink.Tables.Describe(r.Table) // the probe has read the columns
	}
	return t
}

// checkTake records any problem, other than the table itself, that would keep a worker from consuming entries.
func (p *planner) checkTake(ctx context.Context, r *route.Route) error {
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
	// Any error other than a missing privilege means that the migration hasn't created Lockkeeper's tables yet.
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

// isWalked reports whether the plan finds a mapping's keys by walking the keyspace, rather than in the dirty set.
func isWalked(r *route.Route) bool {
	return (r.IsPolled && r.IsSearched) || r.Follow || (r.Scan > 0 && !r.IsMirror)
}

// planListed plans the keys that the application has listed for a mapping, as if they were marked.
func (p *planner) planListed(ctx context.Context, r *route.Route) error {
	if r.Changed == "" || isWalked(r) {
		return nil
	}
	err := p.Job.WalkListed(ctx, r.Changed, func(listed job.Listed) error {
		states, err := p.Job.Ledger.KeyStates(ctx, listed.Keys)
		if err != nil {
			return err
		}
		page := ledger.Page{Control: p.control}
		for i, key := range listed.Keys {
			if owner, _ := p.Job.Routes.Match(key); owner == r && !states[i].Marked {
				page.Marks = append(page.Marks, ledger.Mark{Key: key})
			}
		}
		if p.opts.Keys > 0 && p.plan.Keys >= p.opts.Keys {
			return errStopWalk
		}
		page.Marks = p.limitMarks(page.Marks)
		if err := p.planMarkedEntries(ctx, &page); err != nil {
			return err
		}
		return p.planPage(ctx, page)
	})
	return ignoreStop(err)
}

// planSet plans the dirty keys in one sorted set. If the set holds the keys of a paused mapping, held is that
// mapping's plan. Otherwise it is nil.
func (p *planner) planSet(ctx context.Context, set string, held *TablePlan) error {
	skip := 0
	for {
		page, err := p.Job.Ledger.ReadPage(ctx, set, skip, p.Job.Batch)
		if err != nil {
			return err
		}
		page.Marks = p.limitMarks(page.Marks)
		if len(page.Marks) == 0 {
			return nil
		}
		skip += len(page.Marks)
		if err := p.planMarkedEntries(ctx, &page); err != nil {
			return err
		}
		if held != nil {
			held.Held += len(page.Marks)
		} else {
			p.countPaused(page)
		}
		if err := p.planPage(ctx, page); err != nil {
			return err
		}
		share := float64(p.plan.Keys) / float64(max(1, p.opts.Marks))
		p.opts.Progress(Progress{Done: p.plan.Keys, Share: min(1, share)})
	}
}

// limitMarks drops the marks that would exceed PlanOptions.Keys.
func (p *planner) limitMarks(marks []ledger.Mark) []ledger.Mark {
	if p.opts.Keys > 0 {
		return lists.Head(marks, p.opts.Keys-p.plan.Keys)
	}
	return marks
}

// countPaused counts the dirty keys that a worker would set aside because their mapping is paused.
func (p *planner) countPaused(page ledger.Page) {
	for _, m := range page.Marks {
		r, _ := p.Job.Routes.Match(m.Key)
		if r != nil && page.Control.IsTablePaused(r.Name) {
			p.tables[r.Name].Held++
		}
	}
}

// planPage builds batches from a page of dirty keys, as a worker would, and plans their rows.
func (p *planner) planPage(ctx context.Context, page ledger.Page) error {
	for len(page.Marks) > 0 {
		// Omit the control hash, so that the batch includes the changes of paused mappings.
		b := batch.New(ledger.Page{Marks: slices.Clone(page.Marks), HasParked: page.HasParked}, batch.NewPager(page.Control))
		if err := batch.Fill(ctx, p.Job, b); err != nil {
			return err
		}
		p.plan.Keys += len(b.Marks)
		p.countUnwritten(b)
		if err := p.planRows(ctx, b.Rows); err != nil {
			return err
		}
		page.DropMarks(b.Keys())
	}
	return nil
}

// countUnwritten counts the keys without a row to write.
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

// planMarkedEntries removes the keys that are planned entry by entry from a page, and leaves the rest for planPage. It
// plans the keys of paged mappings immediately. Those of walked mappings are only counted, because planWalked finds
// them later.
func (p *planner) planMarkedEntries(ctx context.Context, page *ledger.Page) error {
	paged := make([][]string, len(p.Job.Routes)) // keys, by the rank of their mapping
	var remaining []ledger.Mark
	for _, m := range page.Marks {
		r, _ := p.Job.Routes.Match(m.Key)
		if r != nil && r.FamilyDeletesEntries() {
			p.marked[r] = append(p.marked[r], m.Key)
		}
		switch {
		case r == nil, m.IsDelete() && r.OwnsRows:
			remaining = append(remaining, m)
		case isWalked(r): // planWalked finds its entries
			p.plan.Keys++
		case r.IsPaged:
			p.plan.Keys++
			paged[r.Rank] = append(paged[r.Rank], m.Key)
		default:
			remaining = append(remaining, m)
		}
	}
	page.Marks = remaining
	for rank, keys := range paged {
		if keys == nil {
			continue
		}
		if err := p.planKeys(ctx, p.Job.Routes[rank], keys); err != nil {
			return err
		}
	}
	return nil
}

// planWalked plans all keys of the mappings that need no marks, and counts the keys that match no mapping.
func (p *planner) planWalked(ctx context.Context) error {
	all := p.Job.Routes
	unmatched := route.NewUnmatchedKeys(all, all)
	err := p.walkKeys(ctx, all.Filter(isWalked).Readers(), unmatched)
	for _, r := range all { // also after a walk that ended early
		p.tables[r.Name].Unmatched = unmatched.Of(r)
	}
	return ignoreStop(err)
}

// walkKeys plans the keys of the given mappings. It returns errStopWalk once all have reached PlanOptions.Keys.
func (p *planner) walkKeys(ctx context.Context, walked route.Routes, unmatched *route.UnmatchedKeys) error {
	reachedLimit := func(r *route.Route) bool { return p.tables[r.Name].HasMore }
	visit := func(i int, keys []string, _ float64) error {
		if err := p.planKeys(ctx, walked[i], keys); err != nil {
			return err
		}
		if lists.Every(walked, reachedLimit) {
			return errStopWalk
		}
		return nil
	}
	onlyFixedKeys := lists.Every(walked, func(r *route.Route) bool { return r.Mapper.Keys.IsFixed() })
	if !onlyFixedKeys {
		return p.Job.WalkKeysWith(ctx, walked, job.WalkOptions{Restart: p.snapshot(), Unmatched: unmatched}, visit)
	}

	if err := p.Job.WalkKeys(ctx, walked, visit); err != nil {
		return err
	}
	if p.opts.Keys != 0 {
		return nil
	}
	// This walk only counts unmatched keys. It may fail, because such a job doesn't need the SCAN permission.
	_ = p.Job.WalkKeysWith(ctx, nil, job.WalkOptions{Unmatched: unmatched}, nil)
	return ctx.Err()
}

// snapshot returns a function that restores the plan to its current state.
func (p *planner) snapshot() func() error {
	plan := *p.plan
	tables := slices.Clone(p.plan.Tables)
	seen := maps.Clone(p.seen)
	planned := maps.Clone(p.planned)
	plannedBytes := p.plannedBytes
	return func() error {
		*p.plan = plan
		copy(p.plan.Tables, tables)
		p.seen = maps.Clone(seen)
		p.planned = maps.Clone(planned)
		p.plannedBytes = plannedBytes
		return nil
	}
}

// planKeys plans the entries of some keys, as far as PlanOptions.Keys allows.
func (p *planner) planKeys(ctx context.Context, r *route.Route, keys []string) error {
	if p.tables[r.Name].HasMore {
		return nil
	}
	return ignoreStop(p.eachPreview(ctx, r, keys, func(v *preview) error {
		v.Rows = v.Rows[:p.admit(r, len(v.Rows))]
		v.Parks = v.Parks[:p.admit(r, len(v.Parks))]
		v.ignored = v.ignored[:p.admit(r, len(v.ignored))]
		p.countUnwritten(&v.Batch)
		for _, it := range v.ignored {
			t := p.tables[it.Table]
			t.Stay++
			if len(t.Staying) < p.opts.Changes {
				t.Staying = append(t.Staying, Staying{Key: it.Mark.Key, Entry: it.Field, Reason: it.Reason})
			}
		}
		for _, member := range r.Family {
			list := v.rowsOf(member)
			if p.isPausedOrBlocked(member) {
				p.tables[member.Name].Held += len(list)
			}
			if err := p.planRows(ctx, list); err != nil {
				return err
			}
		}
		p.opts.Progress(Progress{Done: p.plan.Keys + p.plan.Entries, Share: unknownShare})
		if p.tables[r.Name].HasMore {
			return errStopWalk
		}
		return nil
	}))
}

// admit counts up to n more entries against PlanOptions.Keys, and returns how many are within that limit. If it cuts
// any off, it sets HasMore for all mappings that share r's Redis keys.
func (p *planner) admit(r *route.Route, n int) int {
	if room := p.opts.Keys - p.seen[r]; p.opts.Keys > 0 && n > room {
		n = room
		for _, member := range r.Family {
			p.tables[member.Name].HasMore = true
		}
	}
	p.seen[r] += n
	p.plan.Entries += n
	return n
}

// isPausedOrBlocked reports whether a mapping is paused, or has a problem that prevents writes.
func (p *planner) isPausedOrBlocked(r *route.Route) bool {
	return p.tables[r.Name].isBlocked() || p.control.IsTablePaused(r.Name)
}
