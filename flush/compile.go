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

// compileMappings makes the routes of mappings that have passed their Check.
func compileMappings(mappings []Mapping) route.Routes {
	all := make(route.Routes, len(mappings))
	for i, name := range Names(mappings) {
		all[i] = mappings[i].compile(mappings[i].sharesRows(mappings))
		all[i].Name, all[i].Rank = name, i
	}
	for i, r := range all {
		r.Family = all.Filter(func(other *route.Route) bool { return other == r || mappings[other.Rank].sharesKeysWith(&mappings[i]) })
		r.Family[0].DeletesMissing = r.Family[0].DeletesMissing || r.DeletesEntries
	}
	return all
}

// compile decides the kind of a mapping. No later step asks the mapping again.
func (m *Mapping) compile(sharesRows bool) *route.Route {
	key, others := m.rowColumns()
	each := cmp.Or(m.Each, &Each{})
	exactKey := m.hasExactKey() && (!sharesRows || len(key) == len(m.Key)) // rows of others could be taken for surplus elements
	r := &route.Route{
		Hash: hashMappings(*m), Patterns: m.Keys + " " + each.Name, Func: m.bindFunc(),
		OwnsRows: exactKey && !sharesRows && m.write() == Upsert, Verbatim: exactKey && m.isPlain(), IgnoresOrder: m.ignoresOrder(),
		Take: m.Take, Follow: m.Follow, Changed: m.Changed, Group: m.Group, Create: m.Create, Scan: m.Scan, ScanDeletes: m.ScanDeletes, SQL: m.SQL,
		DeletesMissing: m.Missing == Delete, ParksMissing: m.Missing == Park, TakesFromRight: each.Oldest == Right,
		DropsNoRow: m.NoRow == NoRowDrop && m.write() == Update, DropsOrphans: m.NoRow == NoRowDrop && m.write() != Update,
	}
	r.DeletesEntries = m.deletesEntries()
	ofRows := Mapping{Keys: m.Keys, Source: m.source(), Key: m.Key, Columns: m.Columns, Each: m.Each, Write: m.Write, Absent: m.Absent, SQL: m.SQL, Values: m.Values}
	if r.DeletesEntries {
		ofRows.Missing = Delete
	}
	r.RowsHash = hashMappings(ofRows)
	r.WouldOwnRows = m.hasExactKey() && m.write() == Upsert
	r.Mapper, _ = m.newMapper(exactKey)
	r.Table = &dialect.Table{Name: m.Table, Parent: len(key), KeepsRows: !r.OwnsRows, DeletesSingly: r.DeletesEntries, IsTaken: m.Take}
	if exactKey {
		r.Table.Parent = len(m.Key)
	}
	if m.write() != Upsert {
		r.Table.Write = dialect.Write(m.write())
	}
	for _, c := range key {
		column := c.tableColumn()
		column.NotNull = true
		r.Table.Key = append(r.Table.Key, column)
	}
	keysOnly := *r.Table
	r.KeysOnly = &keysOnly
	for _, c := range others {
		column := c.tableColumn()
		column.MayBeAbsent = m.keepsValue(c)
		r.Table.Columns = append(r.Table.Columns, column)
	}
	r.IsMirror, r.ReplacesSet, r.IsPaged = r.Table.IsMirror(), exactKey && r.Mapper.IsCollection(), r.Mapper.IsEach
	r.HasPath = each.Path != ""
	r.IsPolled = m.Scan == 0 && (m.Follow || m.Take || m.Changed != "" || r.Mapper.Keys.IsFixed())
	r.IsSearched = m.Changed == "" || m.Take
	return r
}

// bindFunc returns Func for the rows of the engine, or nil.
func (m *Mapping) bindFunc() func(context.Context, *sql.Tx, []string, [][]any) error {
	if m.Func == nil {
		return nil
	}
	names, zones := m.columnNames(), lists.Map(slices.Concat(m.rowColumns()), func(c Column) *time.Location { return c.storedZone() })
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

// newMapper returns the mapper of a mapping, or what is wrong with its patterns and fields.
func (m *Mapping) newMapper(exactKey bool) (*rows.Mapper, error) {
	l, err := m.layout(exactKey)
	if err != nil {
		return nil, err
	}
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
		Name: c.Name, Field: c.Field, Quoting: quoting, Rules: value.Rules{Round: c.Round, Replace: c.Replace, IsMerged: value.Merge(c.Merge).Computes()},
		Required: c.Required, Default: c.Default, Nulls: c.Nulls, ParksEmpty: c.Empty == EmptyPark, Overwrites: c.Overwrite,
		KeepsAbsent: cmp.Or(c.Absent, m.absent()) == AbsentKeep, IsMerged: c.Merge != "", IsGenerated: c.isGenerated(),
		StoredIn: c.storedZone(), KeepsSerialized: c.KeepSerialized,
	}
	parsed.Type, _ = value.Parse(string(c.Type))
	if c.Constant != nil {
		parsed.Field, parsed.Default = rows.NoField, c.Constant
	}
	if c.usesClock() {
		parsed.Now = time.Now
	}
	if c.Empty == EmptyNull {
		parsed.Nulls = append(slices.Clip(c.Nulls), "")
	}
	if quoting != rows.Verbatim {
		parsed.Rules.Calendar = &value.Calendar{}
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
	return !m.isCustom() && (m.write() == Insert || !slices.ContainsFunc(m.Columns, func(c Column) bool { return c.Merge == "" && !(c.isGenerated() && c.usesClock()) }))
}

// hasExactKey reports whether the name of a key and the key of its rows follow from each other.
func (m *Mapping) hasExactKey() bool {
	p, err := rows.ParsePattern(m.Keys)
	if err != nil || p.IsFixed() || m.Each != nil || m.Take || m.isCustom() {
		return false
	}
	if shape, _ := rows.ShapeOf(string(m.source())); shape.ElementField != "" && (m.write() != Upsert || slices.ContainsFunc(m.Columns, m.keepsValue)) {
		return false
	}
	parts := lists.Map(m.Key, func(c Column) string { return cmp.Or(c.Field, c.Name) })
	slices.Sort(parts)
	slices.Sort(p.Parts)
	return slices.Equal(slices.Compact(parts), p.Parts)
}

// isPlain reports whether the mapping only mirrors whole keys, with their values verbatim. Every release can do that.
func (m *Mapping) isPlain() bool {
	return m.hasExactKey() && m.Name == "" && m.Write == "" && m.Absent == "" && !m.Quoted &&
		!slices.ContainsFunc(m.Columns, func(c Column) bool {
			return c.Merge != "" || c.Absent != "" || c.Zone != "" || c.StoredIn != "" || c.Constant != nil || c.usesClock()
		})
}

// sharesRows reports whether another one of the mappings makes rows in the table of m.
func (m *Mapping) sharesRows(mappings []Mapping) bool {
	for i := range mappings {
		if other := &mappings[i]; other != m && strings.EqualFold(other.Table, m.Table) && other.write() != Update && !m.isApartFrom(other) {
			return true
		}
	}
	return false
}

// isApartFrom reports whether a constant in the key keeps the rows of m from those of another mapping.
func (m *Mapping) isApartFrom(other *Mapping) bool {
	return slices.ContainsFunc(m.Key, func(mine Column) bool {
		return mine.Constant != nil && slices.ContainsFunc(slices.Concat(other.Key, other.Columns), func(theirs Column) bool {
			if !strings.EqualFold(mine.Name, theirs.Name) || theirs.Constant == nil {
				return false
			}
			a, _ := mine.tableType().Convert(*mine.Constant, value.Rules{})
			b, _ := theirs.tableType().Convert(*theirs.Constant, value.Rules{})
			return !strings.EqualFold(strings.TrimSpace(value.Spell(a)), strings.TrimSpace(value.Spell(b))) // as a collation may
		})
	})
}

// layout returns where the items of a mapping have their data.
func (m *Mapping) layout(exactKey bool) (rows.Layout, error) {
	each := *cmp.Or(m.Each, &Each{})
	l := rows.Layout{IsJSON: each.Value == EachJSON || m.source() == Documents, IsTaken: m.Take, ExactKey: exactKey, Limit: cmp.Or(m.Limit, defaultLimit)}
	l.Shape, _ = rows.ShapeOf(string(m.source()))
	l.KeepsKeys = m.KeepKeys
	l.IsEach = !exactKey && m.hasEntries()
	l.Path = each.Path
	l.OwnsEntries = m.deletesEntries()
	if l.OwnsEntries {
		l.OwnerWidth = len(m.ownerColumns())
	}
	l.IsJSON = l.IsJSON || (l.Path != "" && (l.IsEach || m.source() == Strings))
	if l.IsJSON {
		each.Value = ""
	}
	var errs [3]error
	l.Keys, errs[0] = rows.ParsePattern(m.Keys)
	l.Name, errs[1] = rows.ParseItemPattern(each.Name, false)
	l.Value, errs[2] = rows.ParseItemPattern(each.Value, true)
	if l.Path != "" && !l.IsEach {
		l.Name, l.ElementName = nil, l.Name
	}
	keys := setting.Place{Names: []string{"keys"}, IsLacking: m.Keys == ""}
	return l, errors.Join(keys.Wrap(errs[0]), setting.Named("each").Wrap(errors.Join(errs[1:]...)))
}

// hasEntries reports whether the fields, members or elements of a key are entries of their own, unless the key is exact.
func (m *Mapping) hasEntries() bool {
	if m.source() == Hashes {
		return m.Each != nil && (m.Each.Path == "" || m.Each.Value == EachJSON)
	}
	shape, _ := rows.ShapeOf(string(m.source()))
	return shape.IsCollection()
}

// rowColumns returns the columns that find a row, and the others. Without Each, the column that takes the member,
// position or ID of an element is the last one of the key. If entries are deleted, ownerColumns are the first.
func (m *Mapping) rowColumns() (key, others []Column) {
	key, others = slices.Clone(m.Key), slices.Clone(m.Values)
	for _, c := range m.Columns {
		if m.Each == nil && m.takesElement(&c) {
			key = append(key, c)
		} else {
			others = append(others, c)
		}
	}
	if m.deletesEntries() {
		key = append(m.ownerColumns(), slices.DeleteFunc(key, m.namesOwner)...)
	}
	return key, others
}

// deletesEntries reports whether the mapping asks to delete the rows of single entries, which only its Check can allow.
func (m *Mapping) deletesEntries() bool {
	hasSeveralRows := m.hasEntries() || (m.Each != nil && m.source() != Streams)
	return m.Missing == Delete && hasSeveralRows && !m.hasExactKey() && !m.Take && !m.isCustom() && m.write() == Upsert
}

// ownerColumns returns the key columns that are the same in all rows of a key.
func (m *Mapping) ownerColumns() []Column {
	return slices.DeleteFunc(slices.Clone(m.Key), func(c Column) bool { return !m.namesOwner(c) })
}

func (m *Mapping) namesOwner(c Column) bool {
	p, err := rows.ParsePattern(m.Keys)
	return c.Constant != nil || (err == nil && slices.Contains(p.Parts, cmp.Or(c.Field, c.Name)))
}

// columnNames returns the names of rowColumns.
func (m *Mapping) columnNames() []string {
	return lists.Map(slices.Concat(m.rowColumns()), func(c Column) string { return c.Name })
}

// takesElement reports whether a column takes the member, position or ID of an element.
func (m *Mapping) takesElement(c *Column) bool {
	shape, _ := rows.ShapeOf(string(m.source()))
	return c.Constant == nil && cmp.Or(c.Field, c.Name) == shape.ElementField
}
