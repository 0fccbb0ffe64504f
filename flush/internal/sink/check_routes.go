package sink

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// CheckRoutes returns an error unless the sink has every mapping of an engine, in any order.
//
// Users pass their mappings twice: to flush.NewSQL for the sink, and in Config.Mappings for the engine. The two must
// agree, because the sink checks and creates only the tables of its own mappings.
func (s *SQL) CheckRoutes(engineRoutes route.Routes) error {
	var errs []error
	for _, r := range engineRoutes {
		if problem := s.findMismatch(r); problem != "" {
			err := fmt.Errorf("flush: mapping of %q: %s: give both the same mappings", r.Mapper.Keys.Text, problem)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// findMismatch describes why none of the sink's routes corresponds to engineRoute, or returns "".
func (s *SQL) findMismatch(engineRoute *route.Route) string {
	sinkRoutes := s.Routes.Filter(func(r *route.Route) bool { return r.Table.Name == engineRoute.Table.Name })

	// Only a sink with a take mapping creates lockkeeper_taken and lockkeeper_parked.
	lacksTakeTables := engineRoute.Take && !s.Routes.Takes()
	if len(sinkRoutes) == 0 || lacksTakeTables {
		return fmt.Sprintf("NewSQL was given no mapping into the table %s", engineRoute.Name)
	}

	differences := lists.Map(sinkRoutes, func(r *route.Route) string { return compareColumns(engineRoute, r) })
	if slices.Contains(differences, "") {
		return ""
	}
	return fmt.Sprintf("table %s: %s", engineRoute.Name, differences[0])
}

// compareColumns describes the first column that differs between two routes, or returns "".
func compareColumns(engineRoute, sinkRoute *route.Route) string {
	engineColumns := describeColumns(engineRoute)
	sinkColumns := describeColumns(sinkRoute)

	for _, name := range slices.Sorted(maps.Keys(engineColumns)) {
		engineType := engineColumns[name]
		sinkType := sinkColumns[name]
		if sinkType == engineType {
			continue
		}

		inEngine := fmt.Sprintf("the column %q is %s in Config.Mappings", name, engineType)
		if sinkType == "" {
			return inEngine + ", and NewSQL was given none"
		}
		return fmt.Sprintf("%s, and %s in what NewSQL was given", inEngine, sinkType)
	}

	for _, name := range slices.Sorted(maps.Keys(sinkColumns)) {
		if _, ok := engineColumns[name]; !ok {
			return fmt.Sprintf("NewSQL was given a column %q, and Config.Mappings has none", name)
		}
	}
	return ""
}

// describeColumns maps each column's name to a description of its type. It omits the unit in which Redis stores times,
// because that doesn't affect the table.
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
