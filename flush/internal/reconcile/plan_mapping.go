package reconcile

import (
	"context"
	"errors"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// startTablePlans starts each mapping's plan with the SQL that a worker would run, and any problem that would
// keep it from writing.
func (p *planner) startTablePlans(ctx context.Context) error {
	for i, r := range p.Job.Routes {
		table := &p.plan.Tables[i]
		table.Table = r.Name
		p.tables[r.Name] = table

		// The order matters: probing the table reads the columns that describeSQL needs, and a failed write check
		// discards them.
		p.recordTableProblem(ctx, r, table)
		table.SQL = p.describeSQL(r)
		if table.isReadable {
			// The schema matches, but a missing privilege or a rule on the table could still reject every write.
			table.Problem = p.Sink.CheckWrites(ctx, r)
		}

		if r.Take && !table.isBlocked() {
			if err := p.recordTakeProblem(ctx, table); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordTableProblem probes a mapping's table, and records any problem with it. If the table is missing and a
// migration would create it, it also records that statement.
func (p *planner) recordTableProblem(ctx context.Context, r *route.Route, table *TablePlan) {
	if problem := p.Sink.ProbeTarget(ctx, r); problem != nil {
		table.Problem = problem
		if r.Create && errors.Is(problem, dialect.ErrNoTable) {
			table.DDL = p.Sink.CreateTable(r)
		}
		return
	}
	table.isReadable = true
}

// describeSQL returns the statements that a worker would run for a mapping.
func (p *planner) describeSQL(r *route.Route) string {
	if !r.IsCustom() {
		return p.Sink.Tables.Describe(r.Table)
	}

	var text strings.Builder
	for _, statement := range r.SQL {
		text.WriteString(strings.TrimRight(statement, "; \n") + ";\n")
	}
	return text.String()
}

// recordTakeProblem records the first problem, other than the table itself, that would keep a worker from
// consuming entries. It returns an error only if it can't find out.
func (p *planner) recordTakeProblem(ctx context.Context, table *TablePlan) error {
	wasRestored := p.control.RestoredAt() > 0
	if wasRestored {
		//lint:ignore ST1005 Redis is a name.
		table.Problem = errors.New("Redis or the database was restored from an older snapshot, " +
			"so these entries may already have been written; " +
			"no entries are consumed until you restore the newer data or run flush resume --accept-restored")
		return nil
	}

	evictionRisk, err := take.FindEviction(ctx, p.Job)
	if err != nil {
		return err
	}
	migrated := p.hasOwnTables(ctx)

	switch {
	case evictionRisk != nil:
		table.Problem = evictionRisk
	case migrated:
		// Check that this user can write to Lockkeeper's own tables. A plan must also work before the migration
		// has created them, when this check would always fail.
		if problem := p.Sink.Check(ctx); problem != nil {
			table.Problem = problem
		}
	}
	return nil
}

// hasOwnTables reports whether a migration has created Lockkeeper's own tables. It tries to read one of them.
// If access is denied, it assumes that they exist, so that the caller goes on to report the missing privilege.
// Any other error is taken to mean that they don't.
func (p *planner) hasOwnTables(ctx context.Context) bool {
	const noJob = "" // only the error matters
	_, err := p.Sink.ReadPositions(ctx, noJob)
	if err != nil {
		return p.Sink.Tables.LacksPrivilege(p.Sink.ErrorCodeOf(err)) || errors.Is(err, dialect.ErrOwnTablesHidden)
	}
	return true
}
