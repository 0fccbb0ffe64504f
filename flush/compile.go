package flush

import (
	"cmp"
	"context"
	"database/sql"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// compileMappings compiles validated mappings into routes.
func compileMappings(mappings []Mapping) route.Routes {
	all := make(route.Routes, len(mappings))
	for i, name := range Names(mappings) {
		all[i] = mappings[i].compile(mappings[i].sharesRows(mappings))
		all[i].Name = name
		all[i].Rank = i
	}
	// Mappings that divide the fields or members of the same Redis keys form a family. Its first route, the reader,
	// reads those keys for all of them.
	for i, r := range all {
		r.Family = all.Filter(func(other *route.Route) bool {
			return other == r || mappings[other.Rank].sharesKeysWith(&mappings[i])
		})
		if r.DeletesEntries {
			r.Reader().DeletesMissing = true
		}
	}
	return all
}

// compile derives the mapping's route, which is all that the rest of the engine uses. sharesRows says whether another
// mapping inserts rows that can't be distinguished from this one's.
func (m *Mapping) compile(sharesRows bool) *route.Route {
	key, _ := m.rowColumns()
	each := cmp.Or(m.Each, &Each{})
	// With an exact key, the name of a Redis key determines its rows, and the reverse.
	// In a shared table, another mapping's rows could be mistaken for elements that were removed from a collection.
	oneRowPerKey := len(key) == len(m.Key)
	exactKey := m.hasExactKey() && (!sharesRows || oneRowPerKey)
	r := &route.Route{
		Hash:                hashMappings(*m),
		Patterns:            m.Keys + " " + each.Name,
		Func:                m.bindFunc(),
		OwnsRows:            exactKey && !sharesRows && m.write() == Upsert,
		Verbatim:            exactKey && m.isPlain(),
		IgnoresOrder:        m.ignoresOrder(),
		Take:                m.Take,
		Follow:              m.Follow,
		ChangedSet:          m.Changed,
		Group:               m.Group,
		Create:              m.Create,
		Scan:                m.Scan,
		ScanDeletes:         m.ScanDeletes,
		SQL:                 m.SQL,
		DeletesMissing:      m.Missing == Delete,
		ParksMissing:        m.Missing == Park,
		TakesFromRight:      each.Oldest == Right,
		DropsNoRow:          m.NoRow == NoRowDrop && m.write() == Update,
		DropsMissingParents: m.NoRow == NoRowDrop && m.write() != Update,
	}
	r.DeletesEntries = m.deletesEntries()
	r.RowsHash = m.rowsHash()
	r.WouldOwnRows = m.hasExactKey() && m.write() == Upsert
	r.Mapper, _ = m.newMapper(exactKey) // Check has reported any error
	r.Table = m.compileTable(r, exactKey)
	keysOnly := *r.Table
	keysOnly.Columns = nil
	r.KeysOnly = &keysOnly
	r.IsMirror = r.Table.IsMirror()
	r.ReplacesSet = exactKey && r.Mapper.IsCollection()
	r.IsPaged = r.Mapper.IsEach
	r.HasPath = each.Path != ""
	// The worker looks for changes to these mappings even though they have no scan interval.
	r.IsPolled = m.Scan == 0 && (m.Follow || m.Take || m.Changed != "" || r.Mapper.Keys.IsFixed())
	r.IsSearched = m.Changed == "" || m.Take // otherwise, a scan reads only the Changed set instead of the keyspace
	return r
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
	key, others := m.rowColumns()
	table := &dialect.Table{
		Name:          m.Table,
		ParentWidth:   len(key),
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
	for _, c := range key {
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
	names := m.columnNames()
	zones := lists.Map(slices.Concat(m.rowColumns()), func(c Column) *time.Location { return c.storedZone() })
	return func(ctx context.Context, tx *sql.Tx, keys []string, rows [][]any) error {
		entries := make([]Entry, len(rows))
		for i, row := range rows {
			entries[i] = Entry{Key: keys[i], Values: make(map[string]any, len(names))}
			for n, v := range row {
				if at, isTime := v.(time.Time); isTime && zones[n] != nil {
					v = at.In(zones[n])
				}
				entries[i].Values[names[n]] = v
			}
		}
		return m.Func(ctx, tx, entries)
	}
}

// ignoresOrder reports whether a value may be written after newer ones.
func (m *Mapping) ignoresOrder() bool {
	if m.isCustom() {
		return false
	}
	if m.write() == Insert {
		return true
	}
	for _, c := range m.Columns {
		alwaysNow := c.isGenerated() && c.usesClock()
		if c.Merge == "" && !alwaysNow {
			return false
		}
	}
	return true
}
