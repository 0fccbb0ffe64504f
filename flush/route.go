package flush

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A route is a mapping with its pattern, columns and table parsed.
type route struct {
	*Mapping
	rank      int    // place in the order of the mappings
	ownPrefix string // of Lockkeeper's own keys
	mapper    *rows.Mapper
	table     *dialect.Table
	keysOnly  *dialect.Table // the same table without the columns after the key
}

// newRoute parses a mapping that has passed its Check.
func newRoute(m *Mapping, rank int) *route {
	var key, columns []rows.Column
	for i := range m.Key {
		key = append(key, m.Key[i].parse(part(&m.Key[i])))
	}
	for i := range m.Columns {
		columns = append(columns, m.Columns[i].parse(m.field(&m.Columns[i])))
	}
	shape, _ := rows.ShapeOf(string(m.source()))
	pattern, _ := rows.ParsePattern(m.Keys)
	mapper := rows.NewMapper(shape, pattern, cmp.Or(m.Limit, defaultLimit), key, columns)

	table := &dialect.Table{Name: m.Table, Parent: len(key)}
	if mapper.Element != nil {
		key = append(key, *mapper.Element)
	}
	for _, c := range key {
		table.Key = append(table.Key, dialect.Column{Name: c.Name, Type: c.Type, NotNull: true})
	}
	for _, c := range mapper.Columns {
		table.Columns = append(table.Columns, dialect.Column{Name: c.Name, Type: c.Type, NotNull: c.Required})
	}
	keysOnly := &dialect.Table{Name: m.Table, Key: table.Key, Parent: table.Parent}
	return &route{Mapping: m, rank: rank, mapper: mapper, table: table, keysOnly: keysOnly}
}

// match returns the parts of a key that fits the mapping's pattern. Lockkeeper's own keys fit only a pattern that
// begins with their prefix.
func (r *route) match(key string) (parts []string, fits bool) {
	if strings.HasPrefix(strings.TrimPrefix(key, "{"), r.ownPrefix) {
		own := key[:strings.Index(key, r.ownPrefix)+len(r.ownPrefix)]
		if !strings.HasPrefix(r.mapper.Pattern.Literals[0], own) {
			return nil, false
		}
	}
	return r.mapper.Pattern.Match(key)
}

// deletesMissing reports whether the rows of a marked key are deleted if the key does not exist.
func (r *route) deletesMissing(m ledger.Mark) bool { return m.IsDelete() || r.Missing == Delete }

// differs describes a column that differs between r and the route of a sink, or returns "".
func (r *route) differs(sink *route) string {
	mine, theirs := r.tableColumns(), sink.tableColumns()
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

// tableColumns describes the columns of the table by name. The unit of times on Redis makes no
// difference to the table.
func (r *route) tableColumns() map[string]string {
	columns := make(map[string]string)
	for _, c := range slices.Concat(r.table.Key, r.table.Columns) {
		c.Type.Unit = 0
		columns[c.Name] = c.Type.String()
	}
	for _, c := range r.table.Key {
		columns[c.Name] += " in the key"
	}
	return columns
}

// routes are in the order of their mappings.
type routes []*route

// match returns the first route that fits a key, with the key's parts, or nil.
func (all routes) match(key string) (*route, []string) {
	for _, r := range all {
		if parts, fits := r.match(key); fits {
			return r, parts
		}
	}
	return nil, nil
}

// ofTable returns the route of a table, or with "" all routes.
func (all routes) ofTable(table string) (routes, error) {
	if table == "" {
		return all, nil
	}
	if i := slices.IndexFunc(all, func(r *route) bool { return r.Table == table }); i >= 0 {
		return routes{all[i]}, nil
	}
	return nil, errNoTable(table)
}

// scanned returns the routes of the mappings with a Scan.
func (all routes) scanned() routes {
	return slices.DeleteFunc(slices.Clone(all), func(r *route) bool { return r.Scan == 0 })
}

func (all routes) tables() []string {
	tables := make([]string, len(all))
	for i, r := range all {
		tables[i] = r.Table
	}
	return tables
}
