package flush

import (
	"cmp"
	"context"
	"database/sql"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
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

// newMapper returns the mapping's mapper, or an error if its patterns or fields are invalid.
func (m *Mapping) newMapper(exactKey bool) (*rows.Mapper, error) {
	l, err := m.layout(exactKey)
	if err != nil {
		return nil, err
	}
	// A serializer may have wrapped the values, as in "5" or 5L. Evident unwraps them only where that is unambiguous,
	// Quoted also unwraps text, and Verbatim never unwraps.
	quoting := rows.Evident
	if m.Quoted {
		quoting = rows.Quoted
	} else if exactKey && m.isPlain() {
		quoting = rows.Verbatim
	}
	key, others := m.rowColumns()
	var parsed []rows.Column
	for i, c := range slices.Concat(key, others) {
		parsed = append(parsed, m.parseColumn(&c, quoting))
		parsed[i].IsParent = i < len(m.Key)
	}
	return rows.NewMapper(l, parsed[:len(key)], parsed[len(key):])
}

// parseColumn returns a column in the form of package rows.
func (m *Mapping) parseColumn(c *Column, quoting rows.Quoting) rows.Column {
	parsed := rows.Column{
		Name:            c.Name,
		Field:           c.Field,
		Quoting:         quoting,
		Rules:           value.Rules{Round: c.Round, Replace: c.Replace, IsMerged: value.Merge(c.Merge).Computes()},
		Required:        c.Required,
		Default:         c.Default,
		Nulls:           c.Nulls,
		ParksEmpty:      c.Empty == EmptyPark,
		Overwrites:      c.Overwrite,
		KeepsAbsent:     cmp.Or(c.Absent, m.absent()) == AbsentKeep,
		IsMerged:        c.Merge != "",
		IsGenerated:     c.isGenerated(),
		StoredIn:        c.storedZone(),
		KeepsSerialized: c.KeepSerialized,
	}
	parsed.Type, _ = value.Parse(string(c.Type))
	if c.Constant != nil {
		// A constant is implemented as the default of a field that is always missing.
		parsed.Field = rows.NoField
		parsed.Default = c.Constant
	}
	if c.usesClock() {
		parsed.Now = time.Now
	}
	if c.Empty == EmptyNull {
		parsed.Nulls = append(slices.Clip(c.Nulls), "")
	}
	if quoting != rows.Verbatim {
		parsed.Rules.Calendar = &value.Calendar{} // even without a zone, it enables extra formats such as 2026/12/25
		if zone := cmp.Or(c.Zone, c.StoredIn); zone != "" {
			parsed.Rules.Calendar.Zone, _ = value.LoadZone(zone)
		}
	}
	return parsed
}

// keepsValue reports whether a write can leave the stored value in a column.
func (m *Mapping) keepsValue(c Column) bool {
	return c.Merge != "" || cmp.Or(c.Absent, m.absent()) == AbsentKeep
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

// hasExactKey reports whether Redis key names and values of Mapping.Key correspond one to one, so that each can be
// derived from the other. For example, "player:{id}" with the key column id pairs player:7 with the row whose id is 7.
func (m *Mapping) hasExactKey() bool {
	p, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return false
	}
	if p.IsFixed() || m.Each != nil || m.Take || m.isCustom() {
		return false
	}
	shape, _ := rows.ShapeOf(string(m.source()))
	overwritesRows := m.write() == Upsert && !slices.ContainsFunc(m.Columns, m.keepsValue)
	hasRowPerElement := shape.ElementField != ""
	if hasRowPerElement && !overwritesRows {
		return false
	}
	// The key columns must read every placeholder, and nothing else.
	parts := lists.Map(m.Key, func(c Column) string { return cmp.Or(c.Field, c.Name) })
	slices.Sort(parts)
	slices.Sort(p.Parts)
	return slices.Equal(slices.Compact(parts), p.Parts)
}

// isPlain reports whether the mapping only mirrors whole keys verbatim, which every release supports.
func (m *Mapping) isPlain() bool {
	usesNewerSettings := m.Name != "" || m.Write != "" || m.Absent != "" || m.Quoted
	if usesNewerSettings || !m.hasExactKey() {
		return false
	}
	altersValue := func(c Column) bool {
		return c.Merge != "" || c.Absent != "" || c.Zone != "" || c.StoredIn != "" || c.Constant != nil || c.usesClock()
	}
	return !slices.ContainsFunc(m.Columns, altersValue)
}

// sharesRows reports whether another mapping inserts rows into m's table that can't be distinguished from m's.
func (m *Mapping) sharesRows(mappings []Mapping) bool {
	for i := range mappings {
		other := &mappings[i]
		if other == m || !strings.EqualFold(other.Table, m.Table) {
			continue
		}
		if other.write() != Update && !m.isDisjointFrom(other) {
			return true
		}
	}
	return false
}

// isDisjointFrom reports whether a constant key column separates m's rows from those of other.
func (m *Mapping) isDisjointFrom(other *Mapping) bool {
	otherColumns := slices.Concat(other.Key, other.Columns)
	for _, mine := range m.Key {
		for _, theirs := range otherColumns {
			if strings.EqualFold(mine.Name, theirs.Name) && haveDifferentConstants(mine, theirs) {
				return true
			}
		}
	}
	return false
}

// haveDifferentConstants reports whether both columns are constant, with different values. It ignores case and
// surrounding whitespace, as a collation might.
func haveDifferentConstants(a, b Column) bool {
	if a.Constant == nil || b.Constant == nil {
		return false
	}
	return !strings.EqualFold(a.normalizedConstant(), b.normalizedConstant())
}

func (c *Column) normalizedConstant() string {
	converted, _ := c.tableType().Convert(*c.Constant, value.Rules{})
	return strings.TrimSpace(value.PlainText(converted))
}

// layout describes how the mapping's data is stored in Redis.
func (m *Mapping) layout(exactKey bool) (rows.Layout, error) {
	each := *cmp.Or(m.Each, &Each{})
	l := rows.Layout{
		IsJSON:   each.Value == EachJSON || m.source() == Documents,
		IsTaken:  m.Take,
		ExactKey: exactKey,
		Limit:    cmp.Or(m.Limit, defaultLimit),
	}
	l.Shape, _ = rows.ShapeOf(string(m.source()))
	l.KeepsKeys = m.KeepKeys
	l.IsEach = !exactKey && m.hasEntries()
	l.Path = each.Path
	l.OwnsEntries = m.deletesEntries()
	if l.OwnsEntries {
		l.OwnerWidth = len(m.ownerColumns())
	}
	if l.Path != "" && (l.IsEach || m.source() == Strings) {
		l.IsJSON = true
	}
	if l.IsJSON {
		each.Value = "" // the values are parsed as JSON, not matched against a pattern
	}
	var keysErr, nameErr, valueErr error
	l.Keys, keysErr = rows.ParsePattern(m.Keys)
	const forNames, forValues = false, true
	l.Name, nameErr = rows.ParseItemPattern(each.Name, forNames)
	l.Value, valueErr = rows.ParseItemPattern(each.Value, forValues)
	if l.Path != "" && !l.IsEach {
		// The pattern matches the names in the JSON map, not fields or members.
		l.ElementName = l.Name
		l.Name = nil
	}
	keys := setting.Place{Names: []string{"keys"}, IsLacking: m.Keys == ""}
	return l, errors.Join(keys.Wrap(keysErr), setting.Named("each").Wrap(errors.Join(nameErr, valueErr)))
}

// hasEntries reports whether each field, member or element is a separate entry. An exact key overrides this.
func (m *Mapping) hasEntries() bool {
	if m.source() == Hashes {
		return m.Each != nil && (m.Each.Path == "" || m.Each.Value == EachJSON)
	}
	shape, _ := rows.ShapeOf(string(m.source()))
	return shape.IsCollection()
}

// rowColumns returns the columns that identify a row, and the rest. Without Each, the column that holds an element's
// member, position or ID comes last in key. If the mapping deletes entries, ownerColumns come first.
func (m *Mapping) rowColumns() (key, others []Column) {
	key = slices.Clone(m.Key)
	others = slices.Clone(m.Values)
	for _, c := range m.Columns {
		if m.Each == nil && m.identifiesElement(&c) {
			key = append(key, c)
		} else {
			others = append(others, c)
		}
	}
	if m.deletesEntries() {
		key = append(m.ownerColumns(), slices.DeleteFunc(key, m.isOwnerColumn)...)
	}
	return key, others
}

// deletesEntries reports whether the mapping is configured to delete the rows of individual entries. Check decides
// whether its key columns allow that.
func (m *Mapping) deletesEntries() bool {
	if m.Missing != Delete || m.write() != Upsert || m.Take || m.isCustom() {
		return false
	}
	hasSeveralRows := m.hasEntries() || (m.Each != nil && m.source() != Streams)
	return hasSeveralRows && !m.hasExactKey()
}

// ownerColumns returns the key columns that have the same value in all rows of one Redis key: constants, and those that
// read a placeholder of Keys. For "cart:{user_id}" with the key (user_id, product_id), it returns user_id.
func (m *Mapping) ownerColumns() []Column {
	return slices.DeleteFunc(slices.Clone(m.Key), func(c Column) bool { return !m.isOwnerColumn(c) })
}

func (m *Mapping) isOwnerColumn(c Column) bool {
	if c.Constant != nil {
		return true
	}
	p, err := rows.ParsePattern(m.Keys)
	if err != nil {
		return false
	}
	return slices.Contains(p.Parts, cmp.Or(c.Field, c.Name))
}

// columnNames returns the names of rowColumns.
func (m *Mapping) columnNames() []string {
	return lists.Map(slices.Concat(m.rowColumns()), func(c Column) string { return c.Name })
}

// identifiesElement reports whether c holds an element's member, position or ID.
func (m *Mapping) identifiesElement(c *Column) bool {
	shape, _ := rows.ShapeOf(string(m.source()))
	return c.Constant == nil && cmp.Or(c.Field, c.Name) == shape.ElementField
}
