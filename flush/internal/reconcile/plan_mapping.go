package reconcile

import (
	"context"
	"errors"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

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
