package flush

import (
	"context"
	"database/sql"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// compileMappings compiles validated mappings into routes. A route is the form in which the internal packages
// see a mapping: its defaults are applied, its patterns are parsed, and what its settings imply is precomputed.
func compileMappings(mappings []Mapping) route.Routes {
	routes := make(route.Routes, len(mappings))
	for i, name := range Names(mappings) {
		m := &mappings[i]
		routes[i] = m.compile(m.sharesRows(mappings))
		routes[i].Name = name
		routes[i].Rank = i
	}
	linkFamilies(routes, mappings)
	return routes
}

// linkFamilies sets each route's Family: itself, and the routes that flush other fields or members of the same
// Redis keys. The first route of a family, its reader, reads those keys for all of them.
func linkFamilies(routes route.Routes, mappings []Mapping) {
	for i, r := range routes {
		for j, other := range routes {
			if i == j || mappings[j].sharesKeysWith(&mappings[i]) {
				r.Family = append(r.Family, other)
			}
		}
		if r.DeletesEntries {
			// A missing Redis key has lost all of its entries, and it is the reader that finds it missing.
			r.Reader().DeletesMissing = true
		}
	}
}

// compile derives the mapping's route, which is all that the rest of the engine uses. sharesRows says whether another
// mapping inserts rows that can't be distinguished from this one's.
func (m *Mapping) compile(sharesRows bool) *route.Route {
	// A mapping has an exact key if its Redis keys and the values of Mapping.Key correspond one to one, as player:7
	// and the ID 7 do.
	//
	// With an exact key, a write replaces all rows of a Redis key, such as those of a set's members. That is
	// unsafe if rows are shared, because the other mapping's rows would look like removed members.
	exactKey := m.hasExactKey()
	if sharesRows && m.hasElementColumn() {
		exactKey = false
	}

	mapper, _ := m.newMapper(exactKey) // Check has reported any error
	r := &route.Route{
		Hash:     hashMappings(*m),
		RowsHash: m.rowsHash(),
		Patterns: m.Keys + " " + m.each().Name,

		// How Redis keys are read.
		Mapper:         mapper,
		IsPaged:        mapper.IsEach,
		HasPath:        m.each().Path != "",
		Verbatim:       exactKey && m.isPlain(), // a serializer's quotes are not removed from values
		Take:           m.Take,
		TakesFromRight: m.each().Oldest == Right,
		Group:          m.Group,

		// How rows are written.
		SQL:          m.SQL,
		Func:         m.bindFunc(),
		Create:       m.Create,
		IgnoresOrder: m.ignoresOrder(),
		ReplacesSet:  exactKey && mapper.IsCollection(),
		OwnsRows:     m.canOwnRows() && !sharesRows,
		WouldOwnRows: m.canOwnRows(),
	}
	m.setChangeDetection(r)
	m.setMissingPolicies(r)

	r.Table = m.compileTable(r, exactKey)
	r.KeysOnly = withOnlyPrimaryKey(*r.Table)
	r.IsMirror = r.Table.IsMirror()
	return r
}

// hasElementColumn reports whether the primary key has a column beyond Mapping.Key, such as a set's member.
func (m *Mapping) hasElementColumn() bool {
	primaryKey, _ := m.rowColumns()
	return len(primaryKey) != len(m.Key)
}

// setChangeDetection sets how the worker finds the route's changes.
func (m *Mapping) setChangeDetection(r *route.Route) {
	r.Scan = m.Scan
	r.Follow = m.Follow
	r.ChangedSet = m.Changed

	// In these cases, the worker looks for changes even if no Scan interval is configured. A fixed pattern has no
	// placeholders, so there is only one Redis key to poll.
	workerFindsChanges := m.Follow || m.Take || m.Changed != "" || r.Mapper.Keys.IsFixed()
	r.IsPolled = workerFindsChanges && m.Scan == 0

	// A scan searches the keyspace, unless it is enough to read the application's Changed set.
	readsOnlyChangedSet := m.Changed != "" && !m.Take
	r.IsSearched = !readsOnlyChangedSet
}

// setMissingPolicies sets what happens if a Redis key, an entry, a row or a parent row doesn't exist.
func (m *Mapping) setMissingPolicies(r *route.Route) {
	r.ScanDeletes = m.ScanDeletes
	r.DeletesMissing = m.Missing == Delete
	r.ParksMissing = m.Missing == Park
	r.DeletesEntries = m.deletesEntries()

	// For an update, NoRow refers to the row itself. The other writes insert that row, so for them it refers to the
	// parent row of a foreign key.
	if m.NoRow == NoRowDrop {
		r.DropsWithoutRow = m.write() == Update
		r.DropsMissingParents = m.write() != Update
	}
}

func withOnlyPrimaryKey(table dialect.Table) *dialect.Table {
	table.Columns = nil
	return &table
}

// rowsHash returns a fingerprint of only those settings that determine the contents of the rows.
func (m *Mapping) rowsHash() string {
	relevant := Mapping{
		Keys:    m.Keys,
		Source:  m.source(),
		Key:     m.Key,
		Columns: m.Columns,
		Each:    m.Each,
		Write:   m.Write,
		Absent:  m.Absent,
		SQL:     m.SQL,
		Values:  m.Values,
	}
	if m.deletesEntries() {
		relevant.Missing = Delete
	}
	return hashMappings(relevant)
}

// compileTable describes the target table of the mapping's route r.
func (m *Mapping) compileTable(r *route.Route, exactKey bool) *dialect.Table {
	primaryKey, others := m.rowColumns()
	table := &dialect.Table{
		Name:          m.Table,
		ParentWidth:   len(primaryKey),
		KeepsRows:     !r.OwnsRows,
		DeletesSingly: r.DeletesEntries,
		IsTaken:       m.Take,
	}
	if exactKey {
		// Rows that agree in the first ParentWidth key columns are replaced together: here, all rows of one Redis key.
		table.ParentWidth = len(m.Key)
	}
	if m.write() != Upsert {
		table.Write = dialect.Write(m.write())
	}

	for _, c := range primaryKey {
		column := c.tableColumn()
		column.NotNull = true
		table.Key = append(table.Key, column)
	}
	for _, c := range others {
		column := c.tableColumn()
		column.MayBeAbsent = m.keepsValue(c)
		table.Columns = append(table.Columns, column)
	}
	return table
}

// bindFunc adapts Func to the engine's rows. It returns nil if Func is nil.
func (m *Mapping) bindFunc() func(context.Context, *sql.Tx, []string, [][]any) error {
	if m.Func == nil {
		return nil
	}

	var params []funcParam
	for _, c := range m.allColumns() {
		params = append(params, funcParam{name: c.Name, zone: c.storedZone()})
	}
	return func(ctx context.Context, tx *sql.Tx, redisKeys []string, rows [][]any) error {
		entries := make([]Entry, len(rows))
		for i, row := range rows {
			entries[i] = Entry{Key: redisKeys[i], Values: entryValues(row, params)}
		}
		return m.Func(ctx, tx, entries)
	}
}

// A funcParam describes one of the values that a WriteFunc receives for each entry.
type funcParam struct {
	name string
	zone *time.Location // the zone to convert a time to, if any
}

// entryValues converts a row, which has one cell per parameter, to Entry.Values.
func entryValues(row []any, params []funcParam) map[string]any {
	values := make(map[string]any, len(params))
	for i, cell := range row {
		param := params[i]
		if at, isTime := cell.(time.Time); isTime && param.zone != nil {
			cell = at.In(param.zone)
		}
		values[param.name] = cell
	}
	return values
}

// ignoresOrder reports whether a value may be written after newer ones. That is harmless if it can't
// overwrite them, as when every column adds to its stored value.
func (m *Mapping) ignoresOrder() bool {
	if m.isCustom() {
		return false
	}
	if m.write() == Insert {
		return true
	}

	for _, c := range m.Columns {
		if c.Merge == "" && !c.isGeneratedTime() {
			return false
		}
	}
	return true
}
