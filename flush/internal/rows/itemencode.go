package rows

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// findColumn returns the index of the first column that takes a piece of the item, or -1.
func (m *ItemMapper) findColumn(from origin, index int) int {
	return slices.IndexFunc(m.columns, func(c itemColumn) bool { return c.origin == from && c.index == index })
}

// CheckOwnRows returns why several items can have the same row, or nil.
func (m *ItemMapper) CheckOwnRows() error {
	isInKey := func(from origin, index int) bool {
		i := m.findColumn(from, index)
		return i >= 0 && i < m.keyWidth
	}
	checkParts := func(from origin) error {
		for i, part := range m.patterns()[from].Parts {
			if !isInKey(from, i) {
				return fmt.Errorf("several entries can set one row, since the row's key lacks the part {%s}", part)
			}
		}
		return nil
	}
	isMember := m.Type == Set || m.Type == SortedSet
	switch err := checkParts(fromKeyPart); {
	case err != nil, !m.IsEach && m.Type != Stream, isInKey(fromName, 0), isMember && isInKey(fromPayload, 0):
		return err
	case m.Name != nil:
		return checkParts(fromNamePart)
	case isMember && m.Value != nil:
		return checkParts(fromValuePart)
	}
	return errors.New("several entries of a key can set one row, since the row's key lacks their name")
}

// Constant returns the value that the i-th column has in all rows, or nil.
func (m *ItemMapper) Constant(i int) any {
	if m.columns[i].origin != fromDefault || m.columns[i].Now != nil {
		return nil
	}
	v, _ := m.columns[i].convertField("", false) // the mapping's check has converted it before
	return v
}

// IsGenerated reports whether the i-th column gets a constant or the clock.
func (m *ItemMapper) IsGenerated(i int) bool { return m.columns[i].IsGenerated }

// wholeJSON returns the index of the column with the whole JSON, or -1.
func (m *ItemMapper) wholeJSON() int {
	return slices.IndexFunc(m.columns, func(c itemColumn) bool { return c.origin == fromInside && c.Field == "." && c.Type.Kind == value.JSON })
}

// CheckEncoding returns why no item follows from a row, or nil. The items must have rows of their own.
func (m *ItemMapper) CheckEncoding() error {
	for _, c := range m.columns[:m.keyWidth] {
		switch isInName := c.origin == fromKeyPart || c.origin == fromNamePart || c.origin == fromName; {
		case !c.Type.Kind.InKey():
			return fmt.Errorf("the key column %q is a %s, which the application can spell in several ways", c.Name, c.Type)
		case !isInName && c.origin != fromDefault && (m.Type != SortedSet || c.origin == fromScore):
			return fmt.Errorf("one entry can have left several rows, since the key column %q comes from its value", c.Name)
		}
	}
	switch {
	case m.Inside.quoting == Quoted:
		return errQuoted
	case m.Type == List || m.Type == Set:
		return fmt.Errorf("the rows of removed elements stay, so the table does not say what the %s has", m.Type)
	case m.Type == SortedSet && m.findColumn(fromScore, 0) < 0:
		return errors.New("no column takes the score")
	case m.Type == SortedSet || m.Kind() == Hash || m.findColumn(fromPayload, 0) >= 0 || m.wholeJSON() >= 0:
		return nil
	case m.IsJSON:
		return errors.New(`the table has only parts of the JSON: no json column takes the field "."`)
	case m.Value == nil:
		return errors.New("no column takes the value")
	}
	for i, part := range m.Value.Parts {
		if m.findColumn(fromValuePart, i) < 0 {
			return fmt.Errorf("no column takes the part {%s} of the value", part)
		}
	}
	return nil
}

// Encode is the reverse of Row, for a mapper that has passed CheckEncoding. Only Row can tell whether the item
// gives the same row again.
func (m *ItemMapper) Encode(row []any) *Item {
	spell := func(i int) string {
		if i < 0 {
			return ""
		}
		return m.columns[i].spell(row[i])
	}
	compose := func(whole int, from origin) string {
		p := m.patterns()[from]
		if whole >= 0 || p.Literals == nil {
			return spell(whole)
		}
		parts := make([]string, len(p.Parts))
		for i := range parts {
			parts[i] = spell(m.findColumn(from, i))
		}
		return p.Key(parts)
	}
	it := &Item{Kind: m.Kind(), Key: compose(-1, fromKeyPart), Name: compose(m.findColumn(fromName, 0), fromNamePart),
		Value: compose(max(m.findColumn(fromPayload, 0), m.wholeJSON()), fromValuePart)}
	if it.Kind == SortedSet {
		it.Name, it.Value = cmp.Or(it.Name, it.Value), ""
		if score, isExact := parseScore(spell(m.findColumn(fromScore, 0))); isExact {
			it.Value = strconv.FormatFloat(score, 'g', 17, 64)
		}
	}
	for i, c := range m.columns {
		if _, has := lookupField(it.Fields, c.Field); it.Kind == Hash && c.origin == fromInside && row[i] != nil && !has && !c.IsGenerated {
			it.Fields = append(it.Fields, c.Field, spell(i))
		}
	}
	return it
}

// Compare is Mapper.Compare for the row of an item, and the table's row. Both begin with their key.
func (m *ItemMapper) Compare(row, stored []any) (list []Difference) {
	for i := range row {
		if cell := nullIfAbsent(row[i]); !value.Equal(cell, stored[i]) && m.columns[i].Now == nil {
			list = append(list, Difference{m.columns[i].Name, value.Show(cell), value.Show(stored[i])})
		}
	}
	return list
}
