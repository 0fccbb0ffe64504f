package rows

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file describes a mapping without reading any data: where each column comes from, what it gets when its field is
// missing, and what a take mapping removes from Redis.

// describeField returns a phrase for a field of this source, such as "field score" or "member of the set".
func (s *Shape) describeField(field string) string {
	if field == NoField {
		return "nothing in Redis"
	}
	switch s.Source {
	case Hash:
		return "field " + field
	case String:
		return "the string"
	case JSON:
		return "JSON " + field
	}
	return field + " of the " + s.Source
}

// DescribeOrigins returns a description of each column's source, such as "key part {id}" or "field score", keyed by
// column name.
func (m *Mapper) DescribeOrigins() map[string]string {
	origins := make(map[string]string)
	for i := range m.Width() {
		c := &m.columns[i]
		origins[c.Name] = m.describeOrigin(c)
		switch {
		case c.isFilledByOther: // by m.elements, which converts the elements of the JSON array
			origins[c.Name] = m.elements.describeOrigin(m.resolved(i)) + " of each element of " + m.Path
		case c.origin == fromField && slices.Contains(m.Keys.Parts, c.Field):
			origins[c.Name] += ", not the key part {" + c.Field + "}"
		case c.origin == fromKeyPart && i >= m.keyWidth && m.hasFields():
			origins[c.Name] += ", not a field of the value"
		}
	}
	return origins
}

func (m *Mapper) describeOrigin(c *resolvedColumn) string {
	switch {
	case m.isAllFieldsColumn(c):
		return "all fields as JSON"
	case c.origin == fromKeyPart:
		return "key part {" + c.Field + "}"
	case c.origin == fromNamePart:
		return "name part {" + c.Field + "}"
	case c.origin == fromValuePart:
		return "value part {" + c.Field + "}"
	case c.origin == fromDefault, c.Field == NoField:
		return m.describeField(NoField)
	case c.origin == fromScore:
		return m.describeField("score")
	case c.origin == fromField && m.IsJSON:
		return "JSON " + c.Field
	case m.Kind() == Field: // each hash field is an item, so c.Field is "name" or "value"
		return c.Field + " of the field"
	}
	return m.describeField(c.Field)
}

// ReadFields returns the fields and paths that the columns look for.
func (m *Mapper) ReadFields() (fields []string) {
	for i := range m.Width() {
		if c := m.resolved(i); c.origin == fromField && !c.IsGenerated {
			fields = append(fields, c.Field)
		}
	}
	return fields
}

// NameTypes returns the column type for each part of an item's name. Without a name pattern, the whole name counts as
// one part. A part that no column reads is "" or omitted, and accepts any value.
func (m *Mapper) NameTypes() (types []string) {
	for _, c := range m.columns {
		readsWholeName := c.origin == fromName && m.Name == nil && m.IsEach
		if c.origin == fromNamePart || readsWholeName {
			for len(types) <= c.index {
				types = append(types, "")
			}
			types[c.index] = c.Type.String()
		}
	}
	return types
}

// A Fallback is the value that overwrites a column when its field is missing.
type Fallback struct {
	ColumnIndex int // the column's index in a row
	Field       string
	Value       any // nil for NULL, or the default; in a take mapping, it can also be value.Absent
}

// Fallbacks returns the columns' fallbacks. It omits columns that default to the current time. In a mapping without
// take, it also omits columns that keep their stored value.
func (m *Mapper) Fallbacks() (all []Fallback) {
	for i := m.keyWidth; i < m.Width(); i++ {
		c := m.resolved(i)
		v, err := c.convertMissing()
		if err != nil {
			continue // a missing field parks the item
		}
		// value.Absent and a merge preserve the stored value. A take mapping can lose data even then, because it
		// removes the item from Redis.
		losesValue := m.IsTaken || (v != value.Absent{} && !c.IsMerged)
		readsField := c.origin == fromField && c.Now == nil && !c.IsGenerated
		if losesValue && readsField && !m.isAllFieldsColumn(c) {
			all = append(all, Fallback{ColumnIndex: i, Field: c.Field, Value: v})
		}
	}
	return all
}

// LeavesUnmapped reports whether a take mapping leaves the data in Redis if this column names the wrong field.
func (m *Mapper) LeavesUnmapped(column int) bool {
	// Only the mapped fields of a hash are consumed. A carrier is consumed whole, including its unmapped JSON members.
	consumesByField := m.IsTaken && m.Kind() == Hash && !m.expandsArray()
	return consumesByField && len(m.resolved(column).carriers) == 0
}

// DescribeTaken describes what a take mapping removes from Redis. It returns "" for other mappings.
func (m *Mapper) DescribeTaken() string {
	switch kind := m.Kind(); {
	case !m.IsTaken:
		return ""
	case m.KeepsKeys && kind == Hash:
		fields, firstCounter := m.counterFields()
		return "the amounts of the fields " + strings.Join(fields[firstCounter:], ", ") + ", which stay at 0 with their TTLs"
	case m.KeepsKeys:
		return "the amount of each counter, which stays at 0 with its TTL"
	case kind == Stream:
		return "each entry, as soon as no other consumer group needs it"
	case kind == String, kind == Hash && m.ReadsAllFields:
		return "each key"
	case kind == List:
		return "each element"
	case kind == Hash:
		fields, keyCount := m.TakenFields() // the first keyCount fields only identify the row
		text := "the fields " + strings.Join(fields[keyCount:], ", ")
		if keyCount > 0 {
			text += "; also " + strings.Join(fields[:keyCount], ", ") + " if the hash has no others"
		}
		return text
	case m.Name != nil:
		return fmt.Sprintf("each %s that matches %q and the column types", cmp.Or(m.ElementField, Field), m.Name.Text)
	}
	return fmt.Sprintf("each %s whose name is valid for the column types", cmp.Or(m.ElementField, Field))
}
