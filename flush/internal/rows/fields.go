package rows

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file reads columns from the fields of a hash or stream entry. It also inspects the fields that no column reads:
// if "user_name" is missing but "userName" exists, the mapping is probably wrong, and writing NULL would lose data.

// fieldOf returns the value of Fields[i] in a hash or stream entry.
func (m *Mapper) fieldOf(it *Item, i int) (text string, exists bool) {
	if it.read != nil { // only the mapped fields were read, in the order of m.Fields
		return it.read.Texts[i], it.read.Has(i)
	}
	return lookupField(it.Fields, m.Fields[i])
}

// convertField finds and converts a column's field in a hash or stream entry.
func (m *Mapper) convertField(it *Item, c *resolvedColumn) (any, error) {
	text, exists := m.fieldOf(it, c.index)
	// With "quoted: true", Fields also lists each name in quotes, and the item may use either form.
	if quotedIndex, ok := m.quotedField(c.index); ok {
		quoted, hasQuoted := m.fieldOf(it, quotedIndex)
		if hasQuoted && exists {
			return nil, errors.New("it exists both with and without quotes: delete one of the two fields")
		}
		if hasQuoted {
			text = quoted
			exists = true
		}
	}
	if exists && c.Field != NoField { // NoField selects the default, even if a real field has that name
		return c.convertField(text)
	}
	if m.isAllFieldsColumn(c) {
		object, err := c.encodeFields(it.Fields)
		if err != nil {
			return nil, err
		}
		return c.convertText(object)
	}
	if carrier, carrierJSON := m.findCarrier(it, c); carrier != nil {
		return m.convertCarried(c, carrier, carrierJSON)
	}
	return c.convertMissing()
}

// checkUnmappedFields checks whether the unmapped fields of a hash or stream entry indicate a mistake in the mapping.
func (m *Mapper) checkUnmappedFields(it *Item) *BadValue {
	switch {
	case m.IsJSON || !m.hasFields():
		return nil
	case it.Value != "" || len(it.Fields)%2 != 0: // the fields of a parked item could not be decoded; see Item.SetText
		return &BadValue{Reason: "the value is not a list of fields and values in double quotes"}
	case m.ReadsAllFields:
		return nil
	}
	others := m.unmappedFields(it)
	if len(others) == 0 {
		return nil
	}
	exists := func(i int) bool { return m.hasFieldOrCarrier(it, i) }
	checkMissing := func(c *resolvedColumn, noneFound bool) error { return checkMissingField(c.Field, others, noneFound) }
	if bad := m.findNearMiss(exists, checkMissing); bad != nil {
		return bad
	}
	if !m.IsTaken {
		return nil
	}
	if it.Kind == Stream {
		return m.checkEntryHasField(it, others)
	}
	// Only the mapped fields of a hash are consumed, so the mapping has changed since. The field is gone from Redis,
	// and ignoring it would lose its value.
	return &BadValue{Reason: fmt.Sprintf("it was consumed with the field %s, which the mapping no longer has: map it again, or remove it from the value in lockkeeper_parked", value.Show(others[0]))}
}

// unmappedFields returns the fields that the mapper doesn't read, as alternating names and values.
func (m *Mapper) unmappedFields(it *Item) (others []string) {
	if it.read != nil {
		others = it.read.OtherFields
	}
	for i := 0; i < len(it.Fields); i += 2 {
		if !slices.Contains(m.Fields, it.Fields[i]) {
			others = append(others, it.Fields[i], it.Fields[i+1])
		}
	}
	return others
}

// checkEntryHasField rejects a consumed stream entry that has only unmapped fields, because all its data would be lost.
// It accepts any entry if no column expects a field from the application.
func (m *Mapper) checkEntryHasField(it *Item, others []string) *BadValue {
	hasMappedField := len(others) < len(it.Fields)
	if hasMappedField || m.allGenerated(m.fieldColumns) {
		return nil
	}
	return &BadValue{Reason: fmt.Sprintf("it has none of the mapped fields, only others such as %s: add them to the mapping, then retry", value.Show(others[0]))}
}

// findNearMiss calls check for each column whose field is missing, and returns the first error. noneFound tells check
// that all fields are missing, not counting WholeField ("."), which stands for the whole value. If the quoting is
// Verbatim and any field exists, the result is only a warning, because the missing field may be optional.
func (m *Mapper) findNearMiss(exists func(i int) bool, check func(c *resolvedColumn, noneFound bool) error) *BadValue {
	noneFound := true
	anyFound := false // unlike noneFound, this counts WholeField

	columnFields := m.Fields[:len(m.fieldColumns)] // without the quoted names and carriers that follow
	for i, field := range columnFields {
		if !exists(i) {
			continue
		}
		anyFound = true
		if field != WholeField {
			noneFound = false
			break
		}
	}
	for i, column := range m.fieldColumns {
		if exists(i) {
			continue
		}
		if err := check(&m.columns[column], noneFound); err != nil {
			bad := m.columns[column].Refuse(err)
			bad.IsWarning = m.quoting == Verbatim && anyFound
			return bad
		}
	}
	return nil
}
