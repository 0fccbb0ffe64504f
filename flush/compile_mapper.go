package flush

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/setting"
)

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
