package rows

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// fieldOf returns the i-th of Fields of a hash or of a stream's entry.
func (m *Mapper) fieldOf(it *Item, i int) (text string, exists bool) {
	if it.read != nil {
		return it.read.Texts[i], it.read.Has(i)
	}
	return lookupField(it.Fields, m.Fields[i])
}

// convertField converts the field of a hash or of a stream's entry that a column takes.
func (m *Mapper) convertField(it *Item, c *placedColumn) (any, error) {
	text, exists := m.fieldOf(it, c.index)
	if twin := len(m.inside) + c.index; twin < m.named {
		quoted, hasTwin := m.fieldOf(it, twin)
		if hasTwin && exists {
			return nil, errors.New("it is there both with and without quotes: remove one of the two")
		}
		if hasTwin {
			text, exists = quoted, true
		}
	}
	if c.Field == NoField {
		text, exists = "", false
	}
	if !exists && m.takesAllFields(c) {
		object, err := c.encodeFields(it.Fields)
		if err != nil {
			return nil, err
		}
		return c.convertText(object, true)
	}
	if !exists {
		if from, text := m.findCarrier(it, c); from != nil {
			return m.convertCarried(c, from, text)
		}
	}
	return c.convertField(text, exists)
}

// checkInside looks at the fields of a hash or of a stream's entry that no column takes.
func (m *Mapper) checkInside(it *Item) *BadValue {
	switch {
	case m.IsJSON || !m.hasInside():
		return nil
	case it.Value != "" || len(it.Fields)%2 != 0:
		return &BadValue{Reason: "the value is not a list of fields and values in double quotes"}
	case m.IsWhole:
		return nil
	}
	var others []string
	if it.read != nil {
		others = it.read.OtherFields
	}
	for i := 0; i < len(it.Fields); i += 2 {
		if !slices.Contains(m.Fields, it.Fields[i]) {
			others = append(others, it.Fields[i], it.Fields[i+1])
		}
	}
	if len(others) == 0 {
		return nil
	}
	namesake := m.findNamesake(func(i int) bool { return m.hasFieldOrCarrier(it, i) }, func(c *placedColumn, noneFound bool) error {
		return checkMissingField(c.Field, others, noneFound)
	})
	if namesake == nil && m.IsTaken && it.Kind == Stream {
		return m.checkEntryHasField(it, others)
	}
	if namesake == nil && m.IsTaken {
		return &BadValue{Reason: fmt.Sprintf("it was taken with the field %s, which the mapping no longer has: map it again, or remove it from the value in lockkeeper_parked", value.Show(others[0]))}
	}
	return namesake
}

// checkEntryHasField refuses a taken entry of a stream that has only other fields: its row would keep nothing of it.
func (m *Mapper) checkEntryHasField(it *Item, others []string) *BadValue {
	if len(others) < len(it.Fields) || !slices.ContainsFunc(m.inside, func(i int) bool { return !m.columns[i].IsGenerated }) {
		return nil
	}
	return &BadValue{Reason: fmt.Sprintf("it has none of the mapped fields, but the field %s: name its fields in the mapping, and retry", value.Show(others[0]))}
}

// findNamesake calls check for each column that has no value, and returns the first complaint.
// noneFound says that no column has one, apart from a column for the whole JSON. For a verbatim mapping that has
// found any of its fields, the complaint is only a warning: the missing field may be optional.
func (m *Mapper) findNamesake(exists func(i int) bool, check func(c *placedColumn, noneFound bool) error) *BadValue {
	noneFound, anyFound := true, false
	for i, field := range m.Fields[:len(m.inside)] {
		noneFound = noneFound && (field == WholeField || !exists(i))
		anyFound = anyFound || exists(i)
	}
	for i, column := range m.inside {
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
