package rows

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// With Layout.Path, an item produces one row per element of an array or map in its JSON. For example, the path "lines"
// turns this value into two rows:
//
//	{"customer": 7, "lines": [{"sku": "a"}, {"sku": "b"}]}
//
// Two mappers share the work. The outer mapper fills the columns that are the same in every row, such as "$.customer",
// and extracts the array into an extra last column. The inner mapper fills the rest, such as "sku". It treats each
// element as a hash field that contains JSON.

const (
	OuterPrefix = "$."    // marks a path into the enclosing value instead of the element
	elementName = "$name" // the name of a member of a map, or the position in an array
)

// An element says where an item of the inner mapper comes from.
type element struct {
	outer   Item // the item whose JSON contains the element
	isInMap bool // Layout.Path leads to a JSON object rather than an array
}

// newPathMapper returns the outer mapper for a layout with a Path. Its elements field is the inner mapper.
func newPathMapper(l Layout, key, columns []Column) (*Mapper, error) {
	emptyKey := &Pattern{Literals: []string{""}} // matches "", because an element has no Redis key of its own
	inner := Layout{Keys: emptyKey, IsEach: true, Name: l.ElementName, IsJSON: true, IsTaken: l.IsTaken}
	inner.Shape, _ = ShapeOf(Hash)
	outerColumns, innerColumns := l.divideColumns(slices.Concat(key, columns))
	array := Column{
		Field:       l.Path,
		Type:        value.Type{Kind: value.JSON},
		Rules:       value.Rules{SyntaxOnly: true}, // the inner columns validate the contents that they read
		KeepsAbsent: true,                          // lets openArray distinguish a missing path from null
		isExplicit:  true,
	}
	if len(outerColumns) > 0 {
		array.Quoting = outerColumns[0].Quoting // the same for all columns
	}
	m, outerErr := newMapper(l, outerColumns[:len(key)], append(outerColumns[len(key):], array))
	elements, innerErr := newMapper(inner, innerColumns[:len(key)], innerColumns[len(key):])
	m.elements = elements
	if m.WithoutClock != nil {
		m.WithoutClock.elements = elements.WithoutClock
	}
	return m, errors.Join(outerErr, innerErr)
}

// divideColumns returns a copy of the columns for each mapper, in which those that the other mapper fills are marked.
func (l *Layout) divideColumns(columns []Column) (outer, inner []Column) {
	outer = slices.Clone(columns)
	inner = slices.Clone(columns)
	for i, c := range columns {
		field := cmp.Or(c.Field, c.Name)
		_, _, isOuter := l.findOrigin(field) // a pattern part or a built-in field belongs to the enclosing item
		switch path, hasPrefix := strings.CutPrefix(field, OuterPrefix); {
		case hasPrefix:
			outer[i].Field = cmp.Or(path, WholeField)
			outer[i].isExplicit = true
			isOuter = true
		case len(field) > 1 && field[0] == '.': // ".sku" always refers to the element
			inner[i].Field = field[1:]
			inner[i].isExplicit = true
		}
		outer[i].isFilledByOther = !isOuter
		inner[i].isFilledByOther = isOuter
	}
	return outer, inner
}

// Rows returns one row per element at Path, in order. The slice is nil only if the item is rejected. One invalid element
// rejects the whole item, so that a retry can't write the other elements twice.
func (m *Mapper) Rows(it *Item) ([][]any, *BadValue) {
	shared := make([]any, len(m.columns))
	if bad := m.Row(it, nil, shared); bad.IsRejected() {
		return nil, bad
	}
	arrayCell := shared[m.Width()] // the extra last column
	array, bad := m.openArray(arrayCell)
	if bad != nil {
		return nil, bad
	}
	all := [][]any{}
	for r := readMembers(array); r.next(); {
		if len(all) == m.Limit {
			return nil, &BadValue{Reason: fmt.Sprintf("%s has more than %d elements: raise the limit of the mapping", m.Path, m.Limit)}
		}
		row := slices.Clone(shared[:m.Width()])
		inner := Item{Kind: Field, Name: r.name, Value: r.value, element: &element{outer: *it, isInMap: r.isObject}}
		bad := m.elements.Row(&inner, nil, row)
		if bad.IsRejected() {
			bad.Reason = fmt.Sprintf("element %s of %s: %s", value.Show(r.name), m.Path, bad.Reason)
			return nil, bad
		}
		all = append(all, row)
	}
	return all, nil
}

// openArray returns the JSON array or map in cell, which is the outer mapper's extra column. A JSON null counts as an
// empty array, but a missing path is an error.
func (m *Mapper) openArray(cell any) (string, *BadValue) {
	text, isFound := cell.(string) // cell is nil for a JSON null, and value.Absent for a missing path
	switch {
	case cell == nil:
		return "[]", nil
	case !isFound && m.Kind() == Hash:
		return "", &BadValue{Reason: fmt.Sprintf("it has no %s: correct the path of each, or add value: json if every field holds a JSON document", m.Path)}
	case !isFound:
		return "", &BadValue{Reason: fmt.Sprintf("it has no %s: correct the path of each, or have the application write an empty array", m.Path)}
	}
	text = m.quoting.openString(strings.TrimSpace(text))
	if inner := removeClass(text); isContainer(inner) {
		return inner, nil
	}
	if !isContainer(text) && text != "null" {
		return "", &BadValue{Reason: fmt.Sprintf("%s is %s, not an array or map: correct the path of each", m.Path, value.Show(text))}
	}
	return text, nil
}

// nameAsValue returns the element's map key or array index as JSON if the column refers to it, and otherwise "". It is
// called when the element has no member for the column.
func (it *Item) nameAsValue(c *resolvedColumn) string {
	if !it.isArrayElement() || c.isExplicit {
		return ""
	}
	var meansName bool
	switch c.Field {
	case elementName:
		meansName = true
	case "position":
		meansName = !it.element.isInMap
	case "name":
		// In an object, "name" may be an optional member, unless the primary key requires it.
		meansName = it.element.isInMap && (c.Rules.IsKey || !isContainer(it.Value))
	}
	if !meansName {
		return ""
	}
	return quoteJSON(it.Name)
}

// checkEnclosingValue returns an error if a field is missing from the element but present in the enclosing value.
func (it *Item) checkEnclosingValue(c *resolvedColumn) error {
	if !it.isArrayElement() || c.isExplicit {
		return nil
	}
	outer := &it.element.outer
	name, _, _ := strings.Cut(c.Field, ".")
	_, isOutside := lookupField(outer.Fields, name)
	if text := outer.payload(); isJSON(text) {
		for r := readMembers(text); r.isObject && r.next(); {
			if r.name == name {
				isOutside = true
			}
		}
	}
	if !isOutside {
		return nil
	}
	return fmt.Errorf("it is missing from the element, but the enclosing value has it: use field: %s%s to read it from there, or field: .%s to read it from the element", OuterPrefix, c.Field, c.Field)
}
