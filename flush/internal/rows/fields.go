package rows

import (
	"errors"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file reads columns from the fields of a hash or stream entry. It also inspects the fields that no column reads:
// if "user_name" is missing but "userName" exists, the mapping is probably wrong, and writing NULL would lose data.

// fieldOf returns the value of Fields[i] in a hash or stream entry.
func (m *Mapper) fieldOf(it *Item, i int) (text string, exists bool) {
	// If only the mapped fields of a hash were read, it.read has their values in the order of m.Fields. Otherwise,
	// it.Fields has all fields, as alternating names and values.
	if it.read != nil {
		return it.read.Texts[i], it.read.Has(i)
	}
	return lookupField(it.Fields, m.Fields[i])
}

// quotedFieldOf returns the value of the field that has the column's field name in quotes. The mapper only reads
// such fields with "quoted: true".
func (m *Mapper) quotedFieldOf(it *Item, c *resolvedColumn) (text string, exists bool) {
	quoted, ok := m.quotedField(c.index)
	if !ok {
		return "", false
	}
	return m.fieldOf(it, quoted)
}

// convertFieldColumn finds and converts a column's field in a hash or stream entry.
func (m *Mapper) convertFieldColumn(it *Item, c *resolvedColumn) (any, error) {
	plain, hasPlain := m.fieldOf(it, c.index)
	quoted, hasQuoted := m.quotedFieldOf(it, c)

	switch {
	case hasPlain && hasQuoted:
		return nil, errors.New("it exists both with and without quotes: delete one of the two fields")
	case c.Field == NoField:
		// NoField is a reserved name for a column that always gets its default, even if a real field has that name.
		return c.convertMissing()
	case hasPlain:
		return c.convertField(plain)
	case hasQuoted:
		return c.convertField(quoted)
	case m.isAllFieldsColumn(c):
		return c.convertAllFields(it.Fields)
	}

	if from, ok := m.findCarrier(it, c); ok {
		return m.convertCarried(it, c, from)
	}
	return c.convertMissing()
}

// ListAbsentFields returns the mapped fields that none of the hashes has.
func (m *Mapper) ListAbsentFields(hashes []Value) (absent []string) {
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		hasField := func(hash Value) bool { return m.hasFieldOrCarrier(&Item{read: &hash}, c) }
		if c.Field != NoField && !slices.Contains(absent, c.Field) && !slices.ContainsFunc(hashes, hasField) {
			absent = append(absent, c.Field)
		}
	}
	return absent
}

// convertAllFields converts alternating names and values to one JSON object.
func (c *resolvedColumn) convertAllFields(fields []string) (any, error) {
	object, err := c.encodeFields(fields)
	if err != nil {
		return nil, err
	}
	return c.convertText(object)
}

// checkUnmappedFields checks whether the unmapped fields of a hash or stream entry indicate a mistake in the mapping.
func (m *Mapper) checkUnmappedFields(it *Item) *BadValue {
	if m.IsJSON || !m.hasFields() {
		return nil
	}
	if it.hasMalformedFields() {
		return &BadValue{Reason: "the value is not a list of fields and values in double quotes"}
	}
	if m.ReadsAllFields {
		return nil
	}

	unmapped := m.unmappedFields(it)
	if len(unmapped) == 0 {
		return nil
	}
	if bad := m.findFieldNearMiss(it, unmapped); bad != nil {
		return bad
	}
	if m.IsTaken {
		return m.checkConsumedFields(it, unmapped)
	}
	return nil
}

// hasMalformedFields reports whether the fields of a hash or stream entry could not be decoded. An operator can
// edit a parked item, and Item.SetText leaves text that it can't parse in Value.
func (it *Item) hasMalformedFields() bool {
	return it.Value != "" || len(it.Fields)%2 != 0
}

// unmappedFields returns the fields that the mapper doesn't read, as alternating names and values.
func (m *Mapper) unmappedFields(it *Item) (unmapped []string) {
	if it.read != nil {
		unmapped = it.read.OtherFields
	}
	for i := 0; i < len(it.Fields); i += 2 {
		if !slices.Contains(m.Fields, it.Fields[i]) {
			unmapped = append(unmapped, it.Fields[i], it.Fields[i+1])
		}
	}
	return unmapped
}

// findFieldNearMiss reports the first missing field that seems to be among the unmapped ones.
func (m *Mapper) findFieldNearMiss(it *Item, unmapped []string) *BadValue {
	exists := func(c *resolvedColumn) bool {
		return m.hasFieldOrCarrier(it, c)
	}
	checkMissing := func(c *resolvedColumn, noneFound bool) error {
		return checkMissingField(c.Field, unmapped, noneFound)
	}
	return m.findNearMiss(exists, checkMissing)
}

// checkConsumedFields decides whether a take mapping may drop an item's unmapped fields.
func (m *Mapper) checkConsumedFields(it *Item, unmapped []string) *BadValue {
	if it.Kind == Stream {
		return m.checkEntryHasField(it, unmapped)
	}

	// Only the mapped fields of a hash are consumed, so the mapping must have changed since then. The unmapped fields
	// are already gone from the hash, and ignoring them would lose their values.
	return rejectf("it was consumed with the field %s, which the mapping no longer has: "+
		"map it again, or remove it from the value in lockkeeper_parked", value.Show(unmapped[0]))
}

// checkEntryHasField rejects a consumed stream entry that has only unmapped fields, because all its data would be lost.
// The exception is a mapping that expects no fields, apart from those that the worker can generate.
func (m *Mapper) checkEntryHasField(it *Item, unmapped []string) *BadValue {
	hasMappedField := len(unmapped) < len(it.Fields)
	if hasMappedField || m.allGenerated(m.fieldColumns) {
		return nil
	}
	return rejectf("it has none of the mapped fields, only others such as %s: "+
		"add them to the mapping, then retry", value.Show(unmapped[0]))
}

// findNearMiss calls checkMissing for each column whose field or path doesn't exist, and returns the first error.
// If other columns have values, the missing field may just be optional, so the check is more lenient:
//
//	Other columns found   noneFound  An error becomes
//	nothing               true       a rejection
//	only the whole value  true       a warning with Verbatim quoting, otherwise a rejection
//	a named field         false      a warning with Verbatim quoting, otherwise a rejection
func (m *Mapper) findNearMiss(
	exists func(c *resolvedColumn) bool,
	checkMissing func(c *resolvedColumn, noneFound bool) error,
) *BadValue {
	found := m.findExistingFields(exists)
	noneFound := found != foundNamedField

	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		if exists(c) {
			continue
		}
		if err := checkMissing(c, noneFound); err != nil {
			anyColumnHasValue := found != foundNothing
			bad := c.Refuse(err)
			bad.IsWarning = m.quoting == Verbatim && anyColumnHasValue
			return bad
		}
	}
	return nil
}

// foundFields says how much of what the columns read exists in an item.
type foundFields int

const (
	foundNothing    foundFields = iota
	foundOnlyWhole              // only WholeField ("."), which stands for the whole value
	foundNamedField             // at least one field or path that a column names
)

func (m *Mapper) findExistingFields(exists func(c *resolvedColumn) bool) foundFields {
	found := foundNothing
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		if !exists(c) {
			continue
		}
		if c.Field != WholeField {
			return foundNamedField
		}
		found = foundOnlyWhole
	}
	return found
}
