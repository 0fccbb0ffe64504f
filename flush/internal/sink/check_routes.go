package sink

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// CheckRoutes returns an error unless the sink has every mapping of an engine, in any order. The sink
// has checked only its own mappings, and creates only their tables.
func (s *SQL) CheckRoutes(engineRoutes route.Routes) error {
	var errs []error
	for _, r := range engineRoutes {
		own := s.Routes.Filter(func(own *route.Route) bool { return own.Table.Name == r.Table.Name })
		lacksTakeTables := r.Take && !s.Routes.Takes() // only a sink with a take mapping creates them
		hasSameColumns := func(own *route.Route) bool { return describeDifference(r, own) == "" }
		switch {
		case len(own) == 0 || lacksTakeTables:
			errs = append(errs, fmt.Errorf("flush: mapping of %q: NewSQL was given no mapping into the table %s: give both the same mappings", r.Mapper.Keys.Text, r.Name))
		case !slices.ContainsFunc(own, hasSameColumns):
			errs = append(errs, fmt.Errorf("flush: mapping of %q: table %s: %s: give both the same mappings", r.Mapper.Keys.Text, r.Name, describeDifference(r, own[0])))
		}
	}
	return errors.Join(errs...)
}

// describeDifference describes a column that differs between r and the route of a sink, or returns "".
func describeDifference(r, sinkRoute *route.Route) string {
	engineColumns := describeColumns(r)
	sinkColumns := describeColumns(sinkRoute)
	for _, name := range slices.Sorted(maps.Keys(engineColumns)) {
		switch sinkType := sinkColumns[name]; sinkType {
		case engineColumns[name]:
			delete(sinkColumns, name)
		case "":
			return fmt.Sprintf("the column %q is %s in Config.Mappings, and NewSQL was given none", name, engineColumns[name])
		default:
			return fmt.Sprintf("the column %q is %s in Config.Mappings, and %s in what NewSQL was given", name, engineColumns[name], sinkType)
		}
	}
	if len(sinkColumns) > 0 { // only the columns that the engine lacks are left
		name := slices.Min(slices.Collect(maps.Keys(sinkColumns)))
		return fmt.Sprintf("NewSQL was given a column %q, and Config.Mappings has none", name)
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
