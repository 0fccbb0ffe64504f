package flush

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A route is a mapping with its pattern, columns and table parsed.
type route struct {
	*Mapping
	name      string // see Names
	rank      int    // place in the order of the mappings
	ownPrefix string // of Lockkeeper's own keys
	mapper    *rows.Mapper
	items     *rows.ItemMapper // nil if each key has rows of its own; otherwise mapper only says what to read
	table     *dialect.Table
	keysOnly  *dialect.Table // the same table without the columns after the key
	isMirror  bool           // a write replaces or deletes the rows of a key

	hash        string      // of the mapping's settings
	hasFoundRow atomic.Bool // a worker has written a row of the mapping, as far as this process knows

	// family has the routes that share the keys, this one among them. The first one finds and reads the keys.
	family routes
}

// newRoutes parses mappings that have passed their Check.
func newRoutes(mappings []Mapping) routes {
	all := make(routes, len(mappings))
	for i, name := range Names(mappings) {
		all[i] = newRoute(&mappings[i], mappings[i].sharesRows(mappings))
		all[i].name, all[i].rank, all[i].hash = name, i, hashMappings(mappings[i])
	}
	for _, r := range all {
		r.family = all.filter(func(other *route) bool { return other == r || other.sharesKeysWith(r.Mapping) })
	}
	return all
}

func newRoute(m *Mapping, sharesRows bool) *route {
	r := &route{Mapping: m, table: &dialect.Table{Name: m.Table, Parent: len(m.Key), IsTaken: m.Take}}
	key, others := m.rowColumns()
	if m.hasRowsPerKey() && (!sharesRows || len(key) == len(m.Key)) {
		r.mapper = m.keyMapper()
	} else {
		r.items, _ = m.itemMapper()
		r.mapper, r.table.Parent = r.items.Inside, len(key)
	}
	if m.write() != Upsert {
		r.table.Write = dialect.Write(m.write())
	}
	r.table.KeepsRows = r.items != nil || sharesRows || m.write() != Upsert
	r.isMirror = !r.table.KeepsRows && !m.keepsValues()
	for _, c := range key {
		r.table.Key = append(r.table.Key, dialect.Column{Name: c.Name, Type: c.tableType(), NotNull: true})
	}
	for _, c := range others {
		p := c.parse("", m.absent())
		r.table.Columns = append(r.table.Columns, dialect.Column{
			Name: c.Name, Type: c.tableType(), NotNull: c.Required, Merge: value.Merge(c.Merge), MayBeAbsent: p.KeepsAbsent || p.IsMerged,
		})
	}
	keysOnly := *r.table
	keysOnly.Columns, r.keysOnly = nil, &keysOnly
	return r
}

// isPaged reports whether each field, member or element gives a row of its own.
func (r *route) isPaged() bool { return r.items != nil && r.items.IsEach }

// isPolled reports whether the worker looks for changes although the mapping has no Scan.
func (r *route) isPolled() bool {
	return r.Scan == 0 && (r.Follow || (r.items != nil && (r.Take || r.mapper.Pattern.IsFixed())))
}

func (r *route) hasDigests(c ledger.Control) bool {
	return r.source() != Streams && (r.Scan > 0 || r.isPolled() || c.HasDigests(r.name))
}

// takerOf returns the first route of the family that takes a field or member with this name. If none does, it
// returns r and its reason.
func (r *route) takerOf(name string) (*route, *rows.BadValue) {
	for _, other := range r.family {
		if other.items.CheckName(name) == nil {
			return other, nil
		}
	}
	return r, r.items.CheckName(name)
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

// scanDeletes returns the share of the keys whose rows one scan may delete. With Follow, Missing applies to each key
// that disappears, so a scan makes up for those that Redis has not reported.
func (r *route) scanDeletes() float64 {
	if r.Follow && r.Missing == Delete {
		return 1
	}
	return r.ScanDeletes
}

// deletesMissing reports whether the rows of a marked key are deleted if the key does not exist.
func (r *route) deletesMissing(m ledger.Mark) bool {
	return !r.table.KeepsRows && (m.IsDelete() || r.Missing == Delete)
}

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

func (all routes) filter(isWanted func(*route) bool) routes {
	return slices.DeleteFunc(slices.Clone(all), func(r *route) bool { return !isWanted(r) })
}

// ofTable returns the routes with this name or table, or with "" all routes.
func (all routes) ofTable(table string) (routes, error) {
	found := all.filter(func(r *route) bool { return table == "" || r.name == table || r.Table == table })
	if table != "" && len(found) == 0 {
		return nil, errNoTable(table)
	}
	return found, nil
}

// readers returns the routes that find and read the keys of these.
func (all routes) readers() (readers routes) {
	for _, r := range all {
		if !slices.Contains(readers, r.family[0]) {
			readers = append(readers, r.family[0])
		}
	}
	return readers
}

// scanned returns the routes whose keys the worker looks for.
func (all routes) scanned() routes {
	return all.filter(func(r *route) bool { return r.Scan > 0 || r.isPolled() }).readers()
}

func (all routes) takes() bool {
	return slices.ContainsFunc(all, func(r *route) bool { return r.Take })
}

func (all routes) polls() bool { return all.takes() || slices.ContainsFunc(all, (*route).isPolled) }

// patterns returns the patterns of the keys and of the names in them.
func (r *route) patterns() string { return r.Keys + " " + cmp.Or(r.Each, &Each{}).Name }

// needNewVersion reports whether a released version, with the mappings that it can have, could harm these tables.
func (all routes) needNewVersion() bool {
	return slices.ContainsFunc(all, func(r *route) bool { return !r.isMirror || !r.isPlain() })
}

func (all routes) tables() []string {
	tables := make([]string, len(all))
	for i, r := range all {
		tables[i] = r.name
	}
	return tables
}
