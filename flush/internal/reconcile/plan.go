package reconcile

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// PlanOptions are those of package flush, with their defaults.
type PlanOptions struct {
	Keys, Changes int
	Marks         int // about how many keys are marked
	Progress      func(Progress)
}

// A Plan is a flush.Plan.
type Plan struct {
	Keys, Unmapped, Entries int
	Tables                  []TablePlan
	Parked                  []batch.Parking
}

// A TablePlan is a flush.TablePlan.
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
				t.Lost = append(t.Lost, strings.Clone(name)) // it may be a part of a large value
			}
		}
	}
}

// These types are those of package flush.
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
	tables  map[string]*TablePlan

	seen         map[*route.Route]int      // entries, by the first route of their family
	marked       map[*route.Route][]string // the marked keys whose rows may have a surplus
	planned      map[string][]any          // see remember
	plannedBytes int
}

// Plan says what a pass would do now, and writes nothing. After an error it may return what it has so far.
func (rc *Reconciler) Plan(ctx context.Context, opts PlanOptions) (*Plan, error) {
	j := rc.Job
	control, err := j.Ledger.ReadControl(ctx)
	if err != nil {
		return nil, err
	}
	p := &planner{
		Reconciler: rc, opts: opts, control: control, plan: &Plan{Tables: make([]TablePlan, len(j.Routes))},
		marked: make(map[*route.Route][]string),
		tables: make(map[string]*TablePlan), seen: make(map[*route.Route]int), planned: make(map[string][]any),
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

// describeTable returns the statements for a table, and why it can't be written to.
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

// checkTake adds why a worker would take nothing, although the table fits.
func (p *planner) checkTake(ctx context.Context, r *route.Route) error {
	t := p.tables[r.Name]
	if !r.Take || t.isBlocked() {
		return nil
	}
	if p.control.RestoredAt() > 0 {
		//lint:ignore ST1005 Redis is a name.
		t.Problem = errors.New("Redis or the database has gone back in time, so these entries may be written already; " +
			"nothing is taken until the newer data is back, or flush resume --accept-restored")
		return nil
	}
	fault, err := take.FindEviction(ctx, p.Job)
	_, unread := p.Sink.ReadPositions(ctx, "")
	if fault == nil && (unread == nil || p.Sink.Tables.LacksRight(p.Sink.Code(unread))) { // otherwise the migration is still to come
		fault = p.Sink.Check(ctx)
	}
	t.Problem = cmp.Or(fault, t.Problem)
	return err
}

// isWalked reports whether a plan looks for the keys of a mapping itself, and needs no marks.
func isWalked(r *route.Route) bool {
	return (r.IsPolled && r.IsSearched) || r.Follow || (r.Scan > 0 && !r.IsMirror)
}

// planListed plans the keys that the application has listed for a mapping, as if they were marked.
func (p *planner) planListed(ctx context.Context, r *route.Route) error {
	if r.Changed == "" || isWalked(r) {
		return nil
	}
	return ignoreStop(p.Job.WalkListed(ctx, r.Changed, func(listed job.Listed) error {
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
		if p.opts.Keys > 0 {
			page.Marks = page.Marks[:min(len(page.Marks), p.opts.Keys-p.plan.Keys)]
		}
		if err := p.planMarkedEntries(ctx, &page); err != nil {
			return err
		}
		return p.planPage(ctx, page)
	}))
}

// planSet plans the marks of one sorted set. held is the table of marks that are put aside
// because their mapping is paused, or nil.
func (p *planner) planSet(ctx context.Context, set string, held *TablePlan) error {
	for skip := 0; ; {
		page, err := p.Job.Ledger.ReadPage(ctx, set, skip, p.Job.Batch)
		if p.opts.Keys > 0 {
			page.Marks = page.Marks[:min(len(page.Marks), p.opts.Keys-p.plan.Keys)]
		}
		if err != nil || len(page.Marks) == 0 {
			return err
		}
		skip += len(page.Marks)
		if err := p.planMarkedEntries(ctx, &page); err != nil {
			return err
		}
		for _, m := range page.Marks { // count those that are, or would be, put aside
			if held != nil {
				held.Held++
			} else if r, _ := p.Job.Routes.Match(m.Key); r != nil && page.Control.IsTablePaused(r.Name) {
				p.tables[r.Name].Held++
			}
		}
		if err := p.planPage(ctx, page); err != nil {
			return err
		}
		p.opts.Progress(Progress{Done: p.plan.Keys, Share: min(1, float64(p.plan.Keys)/float64(max(1, p.opts.Marks)))})
	}
}

func (p *planner) planPage(ctx context.Context, page ledger.Page) error {
	for len(page.Marks) > 0 {
		// Without the hash control, the batch also has the changes that a pause holds back.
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
	if park.Table == "" {
		p.plan.Unmapped++
	} else {
		p.tables[park.Table].Park++
	}
	if len(p.plan.Parked) < p.opts.Changes {
		p.plan.Parked = append(p.plan.Parked, park)
	}
}

// planMarkedEntries removes the marks from a page that do not stand for one value, and plans those of them that
// planWalked does not find.
func (p *planner) planMarkedEntries(ctx context.Context, page *ledger.Page) error {
	paged := make([][]string, len(p.Job.Routes))
	page.Marks = slices.DeleteFunc(page.Marks, func(m ledger.Mark) bool {
		r, _ := p.Job.Routes.Match(m.Key)
		if r != nil && r.FamilyDeletesEntries() {
			p.marked[r] = append(p.marked[r], m.Key)
		}
		switch {
		case r == nil, !isWalked(r) && !r.IsPaged, m.IsDelete() && r.OwnsRows:
			return false
		case !isWalked(r):
			paged[r.Rank] = append(paged[r.Rank], m.Key)
		}
		p.plan.Keys++
		return true
	})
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

// planWalked plans all keys of the mappings that need no marks, and counts the keys that fit no mapping.
func (p *planner) planWalked(ctx context.Context) error {
	all := p.Job.Routes
	walked := all.Filter(isWalked).Readers()
	opts := job.WalkOptions{Restart: p.checkpoint(), Unmatched: route.NewUnmatchedKeys(all, all)}
	onlyCounts := !slices.ContainsFunc(walked, func(r *route.Route) bool { return !r.Mapper.Keys.IsFixed() })
	visit := func(i int, keys []string, _ float64) error {
		err := p.planKeys(ctx, walked[i], keys)
		if err == nil && !slices.ContainsFunc(walked, func(r *route.Route) bool { return !p.tables[r.Name].HasMore }) {
			return errStopWalk
		}
		return err
	}
	var err error
	if onlyCounts {
		err = p.Job.WalkKeys(ctx, walked, visit)
		if err == nil && p.opts.Keys == 0 {
			_ = p.Job.WalkKeysWith(ctx, nil, job.WalkOptions{Unmatched: opts.Unmatched}, nil) // such a plan needs no right to scan
			err = ctx.Err()
		}
	} else {
		err = p.Job.WalkKeysWith(ctx, walked, opts, visit)
	}
	for _, r := range all {
		p.tables[r.Name].Unmatched = opts.Unmatched.Of(r)
	}
	return ignoreStop(err)
}

// checkpoint returns a function that takes the plan back to its present state.
func (p *planner) checkpoint() func() error {
	plan, tables := *p.plan, slices.Clone(p.plan.Tables)
	seen, planned, plannedBytes := maps.Clone(p.seen), maps.Clone(p.planned), p.plannedBytes
	return func() error {
		*p.plan = plan
		copy(p.plan.Tables, tables)
		p.seen, p.planned, p.plannedBytes = maps.Clone(seen), maps.Clone(planned), plannedBytes
		return nil
	}
}

// planKeys plans the entries of some keys, as far as PlanOptions.Keys allows.
func (p *planner) planKeys(ctx context.Context, r *route.Route, keys []string) error {
	if p.tables[r.Name].HasMore {
		return nil
	}
	return ignoreStop(p.eachPreview(ctx, r, keys, func(v *preview) error {
		v.Rows, v.Parks, v.ignored = v.Rows[:p.admit(r, len(v.Rows))], v.Parks[:p.admit(r, len(v.Parks))], v.ignored[:p.admit(r, len(v.ignored))]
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
			if p.isHeld(member) {
				p.tables[member.Name].Held += len(list)
			}
			if err := p.planRows(ctx, list); err != nil {
				return err
			}
		}
		p.opts.Progress(Progress{Done: p.plan.Keys + p.plan.Entries, Share: -1})
		if p.tables[r.Name].HasMore {
			return errStopWalk
		}
		return nil
	}))
}

// admit returns how many of n more entries of a family the plan may look at, and counts them.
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

func (p *planner) isHeld(r *route.Route) bool {
	return p.tables[r.Name].isBlocked() || p.control.IsTablePaused(r.Name)
}
