package sink

import (
	"context"
	"errors"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Check returns nil if the database answers, has Lockkeeper's own tables, and lets this user write to them.
func (s *SQL) Check(ctx context.Context) error {
	err := s.checkOwnTables(ctx)
	if err != nil && s.Tables.LacksPrivilege(s.ErrorCodeOf(err)) {
		return s.addMissingGrants(ctx, err)
	}
	return err
}

// addMissingGrants appends all the GRANT statements that the job needs to err, which names at most one privilege.
func (s *SQL) addMissingGrants(ctx context.Context, err error) error {
	mapped := lists.Map(s.tableRoutes(), func(r *route.Route) *dialect.Table { return r.Table })
	grants := s.Tables.FindMissingGrants(ctx, s.DB, mapped, s.Routes.Takes(), s.ErrorCodeOf)
	if len(grants) == 0 {
		return err
	}
	return &sqlerr.MissingGrantsError{Err: err, Statements: grants}
}

func (s *SQL) checkOwnTables(ctx context.Context) error {
	if err := s.probeFence(ctx); err != nil {
		return s.explainFenceError(ctx, err)
	}
	if err := s.Tables.ProbeClaim(ctx, s.DB); err != nil {
		return s.explainFenceError(ctx, err)
	}

	// Take mappings also need lockkeeper_taken and lockkeeper_parked.
	if s.Routes.Takes() {
		if err := s.Tables.ProbeTaken(ctx, s.DB, s.ErrorCodeOf); err != nil {
			return err
		}
	}
	return s.checkOwnPolicies(ctx)
}

// checkOwnPolicies fails if row-level security hides Lockkeeper's own tables. Their rows would seem to be lost, as after
// a restore, so a read that finds nothing calls this too.
func (s *SQL) checkOwnPolicies(ctx context.Context) error {
	return s.Tables.CheckOwnPolicies(ctx, s.DB, s.Routes.Takes())
}

// probeFence checks that lockkeeper_fence is readable, by looking up an arbitrary resource name.
func (s *SQL) probeFence(ctx context.Context) error {
	_, err := s.Fence.Current(ctx, "check")
	return err
}

// explainFenceError adds the likely cause to an error from probing lockkeeper_fence.
func (s *SQL) explainFenceError(ctx context.Context, err error) error {
	if errors.Is(err, sqlfence.ErrNoTable) {
		return fmt.Errorf("flush: the database is not ready; apply the migration: %w", err)
	}
	// BadSchema covers errors that persist until someone changes the database. A missing table is handled above, so
	// the likely cause is a missing privilege.
	if s.Classify(err) == dialect.BadSchema {
		return fmt.Errorf("flush: the database refuses access; "+
			"check that the user has SELECT, INSERT and UPDATE on lockkeeper_fence: %w", err)
	}
	if cause, ok := s.findCause(ctx, err); ok {
		return fmt.Errorf("flush: %s: %w", cause, err)
	}
	return fmt.Errorf("flush: the database can't be reached: %w", err)
}

// CheckTables checks that each route's table matches its mapping, and joins the errors.
func (s *SQL) CheckTables(ctx context.Context) error {
	errs := lists.Map(s.Routes, func(r *route.Route) error { return s.checkTable(ctx, r) })
	return errors.Join(errs...)
}

func (s *SQL) checkTable(ctx context.Context, r *route.Route) error {
	err := s.ProbeTarget(ctx, r)
	if err == nil {
		return nil
	}
	if r.IsCustom() {
		return fmt.Errorf("flush: mapping %s: %w", r.Name, err)
	}
	if r.Name != r.Table.Name {
		return fmt.Errorf("flush: table %s does not fit its mapping %s: %w", r.Table.Name, r.Name, err)
	}
	return fmt.Errorf("flush: table %s does not fit its mapping: %w", r.Table.Name, err)
}

// CheckMappings combines CheckTables and CheckPrivileges. It checks privileges only on tables that match their mappings.
func (s *SQL) CheckMappings(ctx context.Context) error {
	var errs []error
	for _, r := range s.Routes {
		if err := s.checkTable(ctx, r); err != nil {
			errs = append(errs, err)
			continue
		}
		if !r.IsCustom() {
			errs = append(errs, s.checkTablePrivileges(ctx, r))
		}
	}
	if err := errors.Join(errs...); err != nil {
		return s.addMissingGrants(ctx, err)
	}
	return nil
}

// CheckPrivileges checks that the database accepts writes to each route's table, and joins the errors.
func (s *SQL) CheckPrivileges(ctx context.Context) error {
	errs := lists.Map(s.tableRoutes(), func(r *route.Route) error { return s.checkTablePrivileges(ctx, r) })
	return errors.Join(errs...)
}

// checkTablePrivileges returns an error if a missing privilege or a rule on the table would reject every row. It ignores
// other failures, such as a lost connection, which say nothing about privileges.
func (s *SQL) checkTablePrivileges(ctx context.Context, r *route.Route) error {
	err := s.Tables.ProbeWrite(ctx, s.DB, r.Table)
	if err == nil {
		return nil
	}
	rejectsEveryRow := s.Classify(err) == dialect.BadSchema
	if !rejectsEveryRow {
		return nil
	}
	return s.explain(ctx, fmt.Errorf("flush: %w", err))
}

// tableRoutes returns the mappings that write with generated statements. Only for those is the target table known.
func (s *SQL) tableRoutes() route.Routes {
	return s.Routes.Filter(func(r *route.Route) bool { return !r.IsCustom() })
}

// CheckWrites returns an error if the database would reject all of a mapping's entries. It writes nothing.
func (s *SQL) CheckWrites(ctx context.Context, r *route.Route) error {
	if err := s.ProbeTarget(ctx, r); err != nil {
		return err
	}
	if r.IsCustom() {
		return nil
	}
	return s.explain(ctx, s.Tables.ProbeWrite(ctx, s.DB, r.Table))
}

// ProbeStatements looks for the tables and columns that a mapping's statements need, without running them.
func (s *SQL) ProbeStatements(ctx context.Context, r *route.Route) error {
	if r.IsCustom() {
		return s.ProbeTarget(ctx, r)
	}
	return s.Tables.ProbeColumns(ctx, s.DB, r.Table)
}

// ProbeTarget checks a mapping's table or custom SQL against the database schema. A Go function can't be checked.
func (s *SQL) ProbeTarget(ctx context.Context, r *route.Route) error {
	switch {
	case r.Func != nil:
		return nil
	case !r.IsCustom():
		return s.Tables.Probe(ctx, s.DB, r.Table)
	}

	statements, err := s.statementsOf(r)
	if err != nil {
		return err
	}
	if err := statements.Probe(ctx, s.DB); err != nil || !r.ParksWithoutRow {
		return err
	}
	return statements.CheckRowKey(ctx, s.DB)
}

// CheckDeletes returns an error if two Redis keys can map to the same row, so that deleting it for one would affect
// both.
func (s *SQL) CheckDeletes(ctx context.Context, r *route.Route) error {
	if err := s.Tables.ProbeKeys(ctx, s.DB, r.Table); err != nil {
		return fmt.Errorf("flush: no row of the table %s can be deleted safely: %w", r.Name, err)
	}
	return nil
}
