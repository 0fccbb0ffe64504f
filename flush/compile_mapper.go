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

// newMapper returns the mapper that converts the mapping's Redis values to rows, or an error if its patterns or
// fields are invalid. exactKey says whether Redis key names and values of Mapping.Key correspond one to one, as
// player:7 does with the id 7.
func (m *Mapping) newMapper(exactKey bool) (*rows.Mapper, error) {
	layout := m.layout(exactKey)
	if err := m.parsePatterns(&layout); err != nil {
		return nil, err
	}

	// A serializer may have wrapped the values, as in "5" or 5L. Evident unwraps them only where that is
	// unambiguous, Quoted also unwraps text, and Verbatim never unwraps.
	quoting := rows.Evident
	if m.Quoted {
		quoting = rows.Quoted
	} else if exactKey && m.isPlain() {
		// A plain mapping uses only the settings that every release supports, and copies its values as they are.
		quoting = rows.Verbatim
	}

	primaryKey, others := m.rowColumns()
	var columns []rows.Column
	for i, c := range slices.Concat(primaryKey, others) {
		column := m.parseColumn(&c, quoting)
		// The columns of Mapping.Key come first. Package rows calls them parent columns.
		column.IsParent = i < len(m.Key)
		columns = append(columns, column)
	}
	keyWidth := len(primaryKey)
	return rows.NewMapper(layout, columns[:keyWidth], columns[keyWidth:])
}

// layout describes how the mapping's data is stored in Redis, except for its patterns.
func (m *Mapping) layout(exactKey bool) rows.Layout {
	// With an exact key, all fields, members or elements of a Redis key are flushed together.
	flushesEntriesSeparately := !exactKey && m.hasEntries()
	layout := rows.Layout{
		Shape:       m.shape(),
		ExactKey:    exactKey,
		IsEach:      flushesEntriesSeparately,
		Path:        m.each().Path,
		Limit:       cmp.Or(m.Limit, defaultLimit),
		IsTaken:     m.Take,
		KeepsKeys:   m.KeepKeys,
		OwnsEntries: m.deletesEntries(),
	}
	if layout.OwnsEntries {
		// The owner columns identify the Redis key that a row came from, such as user_id for cart:{user_id}.
		layout.OwnerWidth = len(m.ownerColumns())
	}

	// A path into a string or an entry implies that the whole value is JSON. A path into a whole hash doesn't,
	// because it starts with a field name.
	pathImpliesJSON := layout.Path != "" && (layout.IsEach || m.source() == Strings)
	layout.IsJSON = pathImpliesJSON || m.each().Value == EachJSON || m.source() == Documents
	return layout
}

// parsePatterns parses Keys, Each.Name and Each.Value into layout, and returns the errors of all three.
func (m *Mapping) parsePatterns(layout *rows.Layout) error {
	keys, keysErr := rows.ParsePattern(m.Keys)
	layout.Keys = keys

	name, nameErr := m.namePattern()
	if layout.Path != "" && !layout.IsEach {
		// The pattern matches the names in the JSON map, not fields or members.
		layout.ElementName = name
	} else {
		layout.Name = name
	}

	var valueErr error
	if !layout.IsJSON {
		layout.Value, valueErr = m.valuePattern()
	}

	keysSetting := setting.Place{Names: []string{"keys"}, IsLacking: m.Keys == ""}
	eachErr := errors.Join(nameErr, valueErr)
	return errors.Join(keysSetting.Wrap(keysErr), setting.Named("each").Wrap(eachErr))
}

// namePattern parses Each.Name. It returns nil if that is not set.
func (m *Mapping) namePattern() (*rows.Pattern, error) {
	const isValue = false
	return rows.ParseItemPattern(m.each().Name, isValue)
}

// valuePattern parses Each.Value. It returns nil if that is not set.
func (m *Mapping) valuePattern() (*rows.Pattern, error) {
	const isValue = true
	return rows.ParseItemPattern(m.each().Value, isValue)
}

// parseColumn returns a column in the form of package rows.
func (m *Mapping) parseColumn(c *Column, quoting rows.Quoting) rows.Column {
	parsed := rows.Column{
		Name:            c.Name,
		Field:           c.Field,
		Quoting:         quoting,
		Rules:           c.conversionRules(quoting),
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
	parsed.Type, _ = value.Parse(string(c.Type)) // Check reports an invalid type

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
	return parsed
}

// conversionRules returns the rules for converting text from Redis to the column's type.
func (c *Column) conversionRules(quoting rows.Quoting) value.Rules {
	rules := value.Rules{
		Round:    c.Round,
		Replace:  c.Replace,
		IsMerged: value.Merge(c.Merge).Computes(), // only merges that add or compare limit the types that errors suggest
	}
	if quoting == rows.Verbatim {
		return rules
	}

	// Even without a zone, a calendar enables extra formats such as 2026/12/25.
	rules.Calendar = &value.Calendar{}
	if zone := cmp.Or(c.Zone, c.StoredIn); zone != "" {
		rules.Calendar.Zone, _ = value.LoadZone(zone) // Check reports an invalid zone
	}
	return rules
}
