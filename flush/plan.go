package flush

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/reconcile"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// PlanOptions limit the work of Engine.Plan.
type PlanOptions struct {
	Keys     int            // most marks to look at, and most entries of each mapping; 0 means all
	Changes  int            // how many changes of each table to return; 0 means 10
	Progress func(Progress) // may be nil
}

// A Plan is what a pass would do now.
type Plan struct {
	Keys       int         `json:"keys"` // marks that were looked at
	Tables     []TablePlan `json:"tables"`
	Parked     []Parked    `json:"parked,omitempty"` // some of the keys that would be parked
	Unmapped   int         `json:"unmapped"`         // keys that match no mapping, and would be parked
	Pauses     []Pause     `json:"pauses,omitempty"`
	WouldPause []Pause     `json:"would_pause,omitempty"` // see Engine.PreviewPauses
	Entries    int         `json:"entries,omitempty"`     // keys, fields, members and elements that were looked at without a mark of their own
}

// A TablePlan is what a pass would do for a mapping. With Mapping.Each, its numbers count entries instead of keys.
type TablePlan struct {
	Table   string   `json:"table"`
	Insert  int      `json:"insert"`  // keys that have no row
	Update  int      `json:"update"`  // keys whose row is different
	Same    int      `json:"same"`    // keys whose row is right
	Delete  int      `json:"delete"`  // keys whose rows would be deleted
	Missing int      `json:"missing"` // keys that no longer exist, and whose rows would be kept
	Park    int      `json:"park"`    // keys whose value can't become a row
	Held    int      `json:"held"`    // keys of all these that are put aside, because the mapping is paused
	Changes []Change `json:"changes,omitempty"`

	Run     int       `json:"run,omitempty"`      // entries that Mapping.SQL or Mapping.Func would get
	NoRow   int       `json:"no_row,omitempty"`   // entries of Park and Drop for which Update finds no row
	Drop    int       `json:"drop,omitempty"`     // entries that would be forgotten, see NoRowDrop
	Take    int       `json:"take,omitempty"`     // entries that would leave Redis, also to be parked or dropped
	Stay    int       `json:"stay,omitempty"`     // keys and names that do not fit the mapping, and are left alone
	Staying []Staying `json:"staying,omitempty"`  // some of them
	HasMore bool      `json:"has_more,omitempty"` // Redis has entries beyond PlanOptions.Keys

	// Unmatched counts the keys that begin like the pattern, up to its first part, and fit no mapping. With
	// PlanOptions.Keys, there may be more.
	Unmatched        int    `json:"unmatched,omitempty"`
	UnmatchedExample string `json:"unmatched_example,omitempty"`

	// Warnings say which fields Take would lose, that the numbers in Redis would lower most stored ones, or that no key
	// fits although one differs only by a prefix or by quotes. They are for people, and may change.
	Warnings []string `json:"warnings,omitempty"`

	SQL     string `json:"sql"`               // the statements of a pass
	DDL     string `json:"ddl,omitempty"`     // the statement that would create a missing table
	Problem string `json:"problem,omitempty"` // why the table can't be written to
}

// A Staying is a key, or one of its fields or members, that a mapping leaves alone.
type Staying struct {
	Key    string `json:"key"`
	Entry  string `json:"entry,omitempty"`
	Reason string `json:"reason"`
}

// A Change is what a pass would do with one key or entry.
type Change struct {
	Key     string         `json:"key"`
	Do      string         `json:"do"` // insert, update, delete, drop, or run for Mapping.SQL and Mapping.Func
	Columns []ColumnChange `json:"columns,omitempty"`
	Entry   string         `json:"entry,omitempty"` // the field, member or position
	Row     string         `json:"row,omitempty"`   // the key of the row that an entry updates, such as id = 7
}

// A ColumnChange is a value before and after.
type ColumnChange struct {
	Column string `json:"column"`
	Old    string `json:"old"` // "" if there is no row
	New    string `json:"new"`
}

// Plan says what a pass would do, and writes nothing, neither to Redis nor to the
// database. It leaves out keys that an application has put into a set in its own
// transaction, until a pass has given them versions.
//
// Plan finds fixed keys and those of mappings with Take or Follow by itself, and with a Scan all keys that are not simply
// mirrored. It runs neither Mapping.SQL nor Mapping.Func.
func (e *Engine) Plan(ctx context.Context, s *SQL, o PlanOptions) (*Plan, error) {
	if o.Keys < 0 || o.Changes < 0 {
		return nil, errors.New("flush: plan: a number of keys can't be negative")
	}
	if err := s.db.CheckRoutes(e.job.Routes); err != nil {
		return nil, err
	}
	status, err := e.Status(ctx)
	if err != nil {
		return nil, err
	}
	wouldPause, err := e.previewPauses(ctx, resolveSink(s))
	if err != nil {
		return nil, err
	}
	found, err := e.reconciler(s.db).Plan(ctx, reconcile.PlanOptions{
		Keys: o.Keys, Changes: cmp.Or(o.Changes, 10), Marks: status.Dirty, Progress: forwardProgress(o.Progress),
	})
	if found == nil {
		return nil, err
	}
	plan := &Plan{
		Keys: found.Keys, Unmapped: found.Unmapped, Entries: found.Entries, Pauses: status.Pauses, WouldPause: wouldPause,
		Tables: lists.Map(found.Tables, exportTablePlan),
	}
	plan.Parked = lists.Map(found.Parked, func(p batch.Parking) Parked { return newParked(ledger.Parked{Key: p.Mark.Key, Cause: p.Cause}) })
	if err != nil {
		return plan, err
	}
	for i, r := range e.job.Routes {
		t := &plan.Tables[i]
		var warning string
		switch {
		case errors.Is(found.Tables[i].Problem, dialect.ErrNoTable) && !r.Create:
			t.Problem = cmp.Or(suggestTable(ctx, s, r.Table.Name), t.Problem)
		case t.Update > 0 || t.HasMore:
			warning = e.reconciler(s.db).WarnOfLowering(ctx, r)
		case t.Insert+t.Same+t.Park+t.Run+t.Drop+t.Stay == 0:
			warning = e.job.ExplainNoKeys(ctx, r)
		}
		if warning != "" {
			t.Warnings = append(t.Warnings, warning)
		}
	}
	return plan, ctx.Err()
}

// suggestTable names the table that a misspelt name probably means, or returns "".
func suggestTable(ctx context.Context, s *SQL, name string) string {
	names, _ := s.db.Tables.ListTables(ctx, s.db.DB) // without them, the problem stays as it is
	likely := setting.Similar(name, names)
	if likely == "" || likely == name {
		return ""
	}
	return fmt.Sprintf("there is no table %q, but %q: if that is meant, write table: %q in the mapping", name, likely, likely)
}

// warnOfNewMappings logs which of the mappings that have never run would lower most numbers of a column.
func (e *Engine) warnOfNewMappings(ctx context.Context) {
	suspects := e.job.Routes.Filter(reconcile.ReplacesNumbers)
	if len(suspects) == 0 || e.sink.tables == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, job.CheckInterval)
	defer cancel()
	c, err := e.job.Ledger.ReadControl(ctx)
	if err != nil { // the election reports it
		return
	}
	for _, r := range suspects.Filter(func(r *route.Route) bool { return c.Mappings().Tables[r.Name] != r.RowsHash }) {
		if warning := e.reconciler(e.sink.tables).WarnOfLowering(ctx, r); warning != "" {
			e.job.Log.Warn(warning, "table", r.Name)
		}
	}
}

func exportTablePlan(t reconcile.TablePlan) TablePlan {
	plan := TablePlan{
		Table: t.Table, Insert: t.Insert, Update: t.Update, Same: t.Same, Delete: t.Delete, Missing: t.Missing, Park: t.Park, Held: t.Held,
		Run: t.Run, NoRow: t.NoRow, Drop: t.Drop, Take: t.Take, Stay: t.Stay, HasMore: t.HasMore, SQL: t.SQL, DDL: t.DDL,
		Unmatched: t.Unmatched.Keys, UnmatchedExample: t.Unmatched.Example,
		Staying: lists.Map(t.Staying, func(s reconcile.Staying) Staying { return Staying(s) }),
	}
	for _, c := range t.Changes {
		columns := lists.Map(c.Columns, func(c reconcile.ColumnChange) ColumnChange { return ColumnChange(c) })
		plan.Changes = append(plan.Changes, Change{Key: c.Key, Do: c.Do, Columns: columns, Entry: c.Entry, Row: c.Row})
	}
	if len(t.Lost) > 0 {
		plan.Warnings = []string{fmt.Sprintf("these fields are lost, because take removes them from Redis and no column gets them: %s; "+
			"to keep one, name it as the field of a column or value", strings.Join(lists.Map(t.Lost, strconv.Quote), ", "))}
	}
	if t.Problem != nil {
		plan.Problem = t.Problem.Error()
	}
	return plan
}
