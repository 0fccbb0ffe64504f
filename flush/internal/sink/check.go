package sink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// CheckRoutes returns an error unless the sink has every mapping of an engine, in any order. The sink
// has checked only its own mappings, and creates only their tables.
func (s *SQL) CheckRoutes(ofEngine route.Routes) error {
	var errs []error
	for _, r := range ofEngine {
		own := s.Routes.Filter(func(own *route.Route) bool { return own.Table.Name == r.Table.Name })
		switch {
		case len(own) == 0 || (r.Take && !s.Routes.Takes()):
			errs = append(errs, fmt.Errorf("flush: mapping of %q: NewSQL was given no mapping into the table %s: give both the same mappings", r.Mapper.Keys.Text, r.Name))
		case !slices.ContainsFunc(own, func(own *route.Route) bool { return describeDifference(r, own) == "" }):
			errs = append(errs, fmt.Errorf("flush: mapping of %q: table %s: %s: give both the same mappings", r.Mapper.Keys.Text, r.Name, describeDifference(r, own[0])))
		}
	}
	return errors.Join(errs...)
}

// describeDifference describes a column that differs between r and the route of a sink, or returns "".
func describeDifference(r, ofSink *route.Route) string {
	mine, theirs := describeColumns(r), describeColumns(ofSink)
	for _, name := range slices.Sorted(maps.Keys(mine)) {
		switch there := theirs[name]; there {
		case mine[name]:
			delete(theirs, name)
		case "":
			return fmt.Sprintf("the column %q is %s in Config.Mappings, and NewSQL was given none", name, mine[name])
		default:
			return fmt.Sprintf("the column %q is %s in Config.Mappings, and %s in what NewSQL was given", name, mine[name], there)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(theirs)) {
		return fmt.Sprintf("NewSQL was given a column %q, and Config.Mappings has none", name)
	}
	return ""
}

// describeColumns describes the columns of the table by name. The unit of times on Redis makes no
// difference to the table.
func describeColumns(r *route.Route) map[string]string {
	columns := make(map[string]string)
	for _, c := range slices.Concat(r.Table.Key, r.Table.Columns) {
		c.Type.Unit = 0
		columns[c.Name] = c.Type.String()
	}
	for _, c := range r.Table.Key {
		columns[c.Name] += " in the key"
	}
	return columns
}

// Check returns nil if the database answers, has Lockkeeper's own tables, and lets this user write to them.
func (s *SQL) Check(ctx context.Context) error {
	_, err := s.Fence.Current(ctx, "check")
	if err == nil {
		err = s.Tables.ProbeClaim(ctx, s.DB)
	}
	switch {
	case err == nil && s.Routes.Takes():
		return s.Tables.ProbeTaken(ctx, s.DB, s.Code)
	case err == nil:
		return nil
	case errors.Is(err, sqlfence.ErrNoTable):
		return fmt.Errorf("flush: the database is not ready; apply the migration: %w", err)
	case s.Classify(err) == dialect.BadSchema:
		return fmt.Errorf("flush: the database refuses; has its user SELECT, INSERT and UPDATE on lockkeeper_fence? %w", err)
	}
	if cause := s.explain(ctx, err); cause != err {
		return fmt.Errorf("flush: %w", cause)
	}
	return fmt.Errorf("flush: the database can't be reached: %w", err)
}

// CheckTables returns why the tables of the routes do not fit, joined, or nil.
func (s *SQL) CheckTables(ctx context.Context) error {
	return errors.Join(lists.Map(s.Routes, func(r *route.Route) error { return s.checkTable(ctx, r) })...)
}

func (s *SQL) checkTable(ctx context.Context, r *route.Route) error {
	if err := s.ProbeTarget(ctx, r); err != nil && r.IsCustom() {
		return fmt.Errorf("flush: mapping %s: %w", r.Name, err)
	} else if err != nil {
		return fmt.Errorf("flush: table %s does not fit its mapping: %w", r.Table.Name, err)
	}
	return nil
}

// CheckMappings returns for each route what CheckTables finds, or else what CheckRights finds, joined.
func (s *SQL) CheckMappings(ctx context.Context) error {
	var errs []error
	for _, r := range s.Routes {
		err := s.checkTable(ctx, r)
		if err == nil && !r.IsCustom() {
			err = s.checkTableRights(ctx, r)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// CheckRights returns why the database would refuse all rows of a route although its table fits, joined, or nil.
func (s *SQL) CheckRights(ctx context.Context) error {
	return errors.Join(lists.Map(s.tableRoutes(), func(r *route.Route) error { return s.checkTableRights(ctx, r) })...)
}

func (s *SQL) checkTableRights(ctx context.Context, r *route.Route) error {
	if err := s.Tables.ProbeWrite(ctx, s.DB, r.Table); err != nil && s.Classify(err) == dialect.BadSchema {
		return s.explain(ctx, fmt.Errorf("flush: %w", err))
	}
	return nil
}

// CheckZones returns what dialect.DB.CheckZones finds in the table of each route, joined.
func (s *SQL) CheckZones(ctx context.Context) error {
	return errors.Join(lists.Map(s.tableRoutes(), func(r *route.Route) error { return s.Tables.CheckZones(ctx, s.DB, r.Table) })...)
}

// CollectWarnings returns what a function says about the table of each route.
func (s *SQL) CollectWarnings(ctx context.Context, ofTable func(context.Context, dialect.Queryer, *dialect.Table) ([]string, error)) ([]string, error) {
	var all []string
	for _, r := range s.tableRoutes() {
		list, err := ofTable(ctx, s.DB, r.Table)
		if err != nil {
			return nil, fmt.Errorf("flush: %w", err)
		}
		all = append(all, list...)
	}
	return all, nil
}

func (s *SQL) tableRoutes() route.Routes {
	return s.Routes.Filter(func(r *route.Route) bool { return !r.IsCustom() })
}

// CheckWrites returns why the database would refuse all entries of a mapping. It writes nothing.
func (s *SQL) CheckWrites(ctx context.Context, r *route.Route) error {
	if err := s.ProbeTarget(ctx, r); err != nil || r.IsCustom() {
		return err
	}
	return s.explain(ctx, s.Tables.ProbeWrite(ctx, s.DB, r.Table))
}

// ProbeTarget returns why the table or the statements of a mapping do not fit the database.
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
	return statements.Probe(ctx, s.DB)
}

// CollectStatementLosses returns a sentence for each value that the statements of a mapping may change.
func (s *SQL) CollectStatementLosses(ctx context.Context) (all []string, err error) {
	for _, r := range s.Routes.Filter(func(r *route.Route) bool { return len(r.SQL) > 0 }) {
		statements, err := s.statementsOf(r)
		if err != nil {
			continue // ProbeTarget reports it
		}
		losses, err := statements.Losses(ctx, s.DB)
		if err != nil {
			return all, fmt.Errorf("flush: check the sql of the mapping %s: %w", r.Name, err)
		}
		for _, loss := range losses {
			all = append(all, fmt.Sprintf("in the mapping %s, %s", r.Name, loss))
		}
	}
	return all, nil
}

// CheckDeletes refuses deletes if two keys can have the same row.
func (s *SQL) CheckDeletes(ctx context.Context, r *route.Route) error {
	if err := s.Tables.ProbeKeys(ctx, s.DB, r.Table); err != nil {
		return fmt.Errorf("flush: no row of the table %s can be deleted safely: %w", r.Name, err)
	}
	return nil
}
