package rows

import (
	"cmp"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A carrier is a field that may have a column's value inside its JSON, as data has for data.sku. It counts only if no
// field has the column's whole name.
type carrier struct {
	field int    // among Mapper.Fields
	path  string // the rest of the column's name
	steps pathTree
}

// addCarriers gives each column with a point in its field the fields that may carry it, the longest name first.
func (m *Mapper) addCarriers() {
	for _, column := range m.inside {
		c := &m.columns[column]
		for end := strings.LastIndexByte(c.Field, '.'); end > 0 && end < len(c.Field)-1; end = strings.LastIndexByte(c.Field[:end], '.') {
			names, path := []string{c.Field[:end]}, c.Field[end+1:]
			if m.quoting == Quoted {
				names = append(names, quoteName(names[0]))
			}
			for _, name := range names {
				if !slices.Contains(m.Fields, name) {
					m.Fields = append(m.Fields, name)
				}
				c.carriers = append(c.carriers, carrier{slices.Index(m.Fields, name), path, newPathTree([]string{path})})
			}
		}
	}
}

// IsOnlyCarrier reports whether a field is read only because its JSON may have the value of a column.
func (m *Mapper) IsOnlyCarrier(field string) bool { return slices.Index(m.Fields, field) >= m.named }

// beginsContainer reports whether a text begins like an object or an array, also inside a string. carriers.lua asks the same.
func beginsContainer(text string) bool {
	return isContainer(strings.TrimPrefix(skipSpace(text), `"`))
}

// findCarrier returns the field with JSON in which a column is looked up, and its text, or nil. Broken JSON counts only if it
// has the path's first name: a text such as "[Draft] Hello" is a field of its own.
func (m *Mapper) findCarrier(it *Item, c *placedColumn) (*carrier, string) {
	for i := range c.carriers {
		text, _ := m.fieldOf(it, c.carriers[i].field)
		first, _, _ := strings.Cut(c.carriers[i].path, ".")
		if beginsContainer(text) && (m.Path != "" || strings.Contains(text, `"`+first+`"`) || isJSON(removeJavaTypes(text))) {
			return &c.carriers[i], text
		}
	}
	return nil, ""
}

// hasNamedField reports whether an item has a field with the very name of the i-th column inside it.
func (m *Mapper) hasNamedField(it *Item, i int) bool {
	for ; i < m.named; i += len(m.inside) { // its spellings
		if _, exists := m.fieldOf(it, i); exists {
			return true
		}
	}
	return false
}

// hasFieldOrCarrier is hasNamedField, but a field with JSON counts too.
func (m *Mapper) hasFieldOrCarrier(it *Item, i int) bool {
	found, _ := m.findCarrier(it, &m.columns[m.inside[i]])
	return found != nil || m.hasNamedField(it, i)
}

// LacksField reports whether a hash has nothing for one of the columns.
func (m *Mapper) LacksField(hash *Value) bool {
	it := Item{read: hash}
	for i := 0; hash.Missing != nil && i < len(m.inside); i++ {
		if !m.hasFieldOrCarrier(&it, i) {
			return true
		}
	}
	return false
}

// usesCarrier reports whether a column gets its value from the JSON in a field.
func (m *Mapper) usesCarrier(it *Item) bool {
	for i := range m.inside {
		if m.hasFieldOrCarrier(it, i) && !m.hasNamedField(it, i) {
			return true
		}
	}
	return false
}

// isArrayColumn reports whether a column stands for the array at Path. Its carrier is taken even if it lacks the path, so
// that the value is parked.
func (m *Mapper) isArrayColumn(column int) bool { return m.Path != "" && column == m.Width() }

// SpellLookups tells parseLookups of carriers.lua where the columns with carriers may be among the taken fields.
func (m *Mapper) SpellLookups(fields []string) (text string) {
	place := func(field int) int { return 1 + slices.Index(fields, m.Fields[field]) }
	for i, column := range m.inside {
		c := &m.columns[column]
		var named, carriers []string
		for n := i; n < m.named; n += len(m.inside) { // its spellings
			named = append(named, strconv.Itoa(place(n)))
		}
		for _, from := range c.carriers {
			start := len(c.Field) + 1
			if !m.isArrayColumn(column) {
				start -= len(from.path)
			}
			if place(from.field) > 0 {
				carriers = append(carriers, fmt.Sprintf("%d@%d", place(from.field), start))
			}
		}
		if carriers != nil && place(i) > 0 {
			text += strings.Join(named, ",") + ":" + strings.Join(carriers, ",") + ";"
		}
	}
	return text
}

// takesCarrier foresees for a plan whether carriers.lua finds a column's value in a field, or reports the field.
func (m *Mapper) takesCarrier(it *Item, field int) bool {
	text, _ := m.fieldOf(it, field)
	for i, column := range m.inside {
		c := &m.columns[column]
		n := slices.IndexFunc(c.carriers, func(from carrier) bool { return from.field == field })
		if n < 0 || m.hasNamedField(it, i) {
			continue
		}
		first, _, _ := strings.Cut(c.carriers[n].path, ".")
		found, _ := m.findCarrier(it, c)
		switch {
		case found == nil:
			if value.NameSerializer(text) != "" && (m.isArrayColumn(column) || hasName(text, first)) {
				return true
			}
		case found.field == field:
			raw, _ := found.find(text, m.quoting)
			if raw != "" || m.isArrayColumn(column) || (!isJSON(text) && strings.Contains(text, quoteName(first))) {
				return true
			}
		}
	}
	return false
}

// hasName reports whether a serialized object has a name, other than at the end of a word or sentence.
func hasName(text, name string) bool {
	found, _ := regexp.MatchString(`[^\w ]`+regexp.QuoteMeta(name), text) // the expression is valid
	return found
}

// refuseCarrier says why nothing is taken from a hash in which a serializer hides the value of a column.
func refuseCarrier(field, text string) *BadValue {
	return &BadValue{Reason: fmt.Sprintf("the field %s is %s, in which no column can follow a path: let the application write JSON there, and retry",
		value.Show(field), cmp.Or(value.NameSerializer(text), "no JSON"))}
}

// find returns the value at the carrier's path, or "" if the JSON lacks it.
func (c *carrier) find(text string, q Quoting) (raw string, err error) {
	text, err = q.readJSON(text)
	if err != nil {
		return "", err
	}
	reached := make([]string, len(c.steps.steps))
	c.steps.follow(skipSpace(text), max(q, Evident), reached)
	raw = reached[c.steps.ends[0]]
	if raw != "" {
		return raw, nil
	}
	last, rest := c.steps.lastReached(c.path, reached)
	return "", checkMissingPath(q.openObject(q.openString(last)), c.path, rest, []string{c.path}, false)
}

// convertCarried converts a value inside the JSON of a field.
func (m *Mapper) convertCarried(c *placedColumn, from *carrier, text string) (any, error) {
	m.hasOpenedField.Store(true)
	raw, err := from.find(text, m.quoting)
	if err != nil {
		return nil, err
	}
	return c.convertJSON(raw, m.quoting)
}

// HasOpenedField reports whether the mapper has ever looked for a column inside the JSON of a field.
func (m *Mapper) HasOpenedField() bool { return m.hasOpenedField.Load() }

// checkCarriers complains of a field that a column may be meant to look into, but that has no JSON. It may also be a
// field of its own, as status is beside status.reason. So the complaint is only a warning in a verbatim mapping, or if other
// columns have values, unless a serializer evidently hides the column's value.
func (m *Mapper) checkCarriers(it *Item) *BadValue {
	var bad *BadValue
	anyFound, isHidden := false, false
	for i := 0; i < len(m.inside) && m.named < len(m.Fields); i++ {
		if m.hasFieldOrCarrier(it, i) {
			anyFound = true
			continue
		}
		c := &m.columns[m.inside[i]]
		for _, from := range c.carriers {
			text, _ := m.fieldOf(it, from.field)
			if text == "" || from.field < m.named || isJSON(text) {
				continue
			}
			serialized := value.RefuseSerialized(text)
			first, _, _ := strings.Cut(from.path, ".")
			isHidden = isHidden || (serialized != nil && (m.Path != "" || hasName(text, first)))
			bad = c.Refuse(fmt.Errorf("it is missing, and in the field %s, %w", value.Show(m.Fields[from.field]), cmp.Or(serialized, checkJSON(text))))
		}
	}
	if bad != nil {
		bad.IsWarning = (anyFound || m.quoting == Verbatim) && !isHidden
	}
	return bad
}

// CheckCarriers returns why no hash follows from a row if the columns have come from inside fields, or nil.
func (m *Mapper) CheckCarriers() error {
	for _, i := range m.inside {
		c := &m.columns[i]
		if c.carriers != nil && !slices.ContainsFunc(c.carriers, func(from carrier) bool { return from.field < m.named }) {
			outermost, _, _ := strings.Cut(c.Field, ".")
			return errors.New("the table has only the part " + c.Field + " of the JSON: no column takes the whole field " + outermost)
		}
	}
	return nil
}
