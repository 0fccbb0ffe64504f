package sink

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A warningsFunc inspects a table, and returns warnings for the user.
type warningsFunc = func(context.Context, dialect.Queryer, *dialect.Table) ([]string, error)

// CollectWarnings calls warningsFor on each route's table, and concatenates the results.
func (s *SQL) CollectWarnings(ctx context.Context, warningsFor warningsFunc) ([]string, error) {
	var all []string
	for _, r := range s.tableRoutes() {
		warnings, err := warningsFor(ctx, s.DB, r.Table)
		if err != nil {
			return nil, fmt.Errorf("flush: %w", err)
		}
		all = append(all, warnings...)
	}
	return all, nil
}

// CollectStatementLosses returns a warning for each value that a mapping's custom SQL may alter.
func (s *SQL) CollectStatementLosses(ctx context.Context) ([]string, error) {
	var all []string
	for _, r := range s.Routes {
		if len(r.SQL) == 0 {
			continue
		}
		statements, err := s.statementsOf(r)
		if err != nil {
			// ProbeTarget reports SQL that can't be parsed.
			continue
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

// CollectPoolWarnings returns a warning for each way in which the pool's settings would give this job wrong data. It
// skips whatever it can't inspect, because the worker reports a table or statement that doesn't work.
func (s *SQL) CollectPoolWarnings(ctx context.Context, routes route.Routes) []string {
	info, _ := s.Tables.ReadPoolInfo(ctx, s.DB)
	all := info.Warnings(lists.Map(routes, func(r *route.Route) *dialect.Table { return r.Table }))
	for _, r := range routes {
		warnings, _ := s.findZoneWarnings(ctx, r, info)
		for _, warning := range warnings {
			all = append(all, fmt.Sprintf("in the mapping %s, %s", r.Name, warning))
		}
	}
	return all
}

func (s *SQL) findZoneWarnings(ctx context.Context, r *route.Route, info dialect.PoolInfo) ([]string, error) {
	switch {
	case r.Func != nil:
		return nil, nil // the function passes its times to the driver itself
	case !r.IsCustom():
		return s.Tables.ZoneWarnings(ctx, s.DB, r.Table, info)
	}

	statements, err := s.statementsOf(r)
	if err != nil {
		return nil, err
	}
	return statements.ZoneWarnings(ctx, s.DB, info)
}
