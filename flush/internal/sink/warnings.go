package sink

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// CollectWarnings calls warningsFor on each route's table, and concatenates the results.
func (s *SQL) CollectWarnings(ctx context.Context, warningsFor func(context.Context, dialect.Queryer, *dialect.Table) ([]string, error)) ([]string, error) {
	var all []string
	for _, r := range s.tableRoutes() {
		list, err := warningsFor(ctx, s.DB, r.Table)
		if err != nil {
			return nil, fmt.Errorf("flush: %w", err)
		}
		all = append(all, list...)
	}
	return all, nil
}

// CollectStatementLosses returns a warning for each value that a mapping's custom SQL may alter.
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
