package rows

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A carrier is a hash or stream field whose JSON may contain a column's value. For example, the field "data" is a
// carrier for a column that reads "data.sku". It is only used if there is no field literally named "data.sku".
type carrier struct {
	field int      // index into Mapper.Fields
	path  string   // path within the field's JSON, such as "sku"
	tree  pathTree // path, parsed for lookups
}

// firstMember returns the first segment of the carrier's path.
func (c *carrier) firstMember() string {
	name, _, _ := strings.Cut(c.path, ".")
	return name
}

// addCarriersOf splits the column's field at each dot, from right to left. For "a.b.c", it registers the carrier
// "a.b" with the path "c", and then the carrier "a" with the path "b.c".
func (m *Mapper) addCarriersOf(c *resolvedColumn) {
	// After a trailing dot, every path would end in an empty segment.
	if strings.HasSuffix(c.Field, ".") {
		return
	}

	for i := len(c.Field) - 1; i > 0; i-- {
		if c.Field[i] != '.' {
			continue
		}
		name := c.Field[:i]
		path := c.Field[i+1:]
		m.addCarrier(c, name, path)

		// A serializer may have quoted the field names too.
		if m.quoting == Quoted {
			m.addCarrier(c, quoteJSON(name), path)
		}
	}
}

// addCarrier makes the named field a carrier of the column, and adds it to the fields that the mapper reads.
func (m *Mapper) addCarrier(c *resolvedColumn, name, path string) {
	if !slices.Contains(m.Fields, name) {
		m.Fields = append(m.Fields, name)
	}
	c.carriers = append(c.carriers, carrier{
		field: slices.Index(m.Fields, name),
		path:  path,
		tree:  newPathTree([]string{path}),
	})
}

// IsOnlyCarrier reports whether a field is read only because its JSON may have the value of a column.
func (m *Mapper) IsOnlyCarrier(field string) bool {
	return m.isOnlyCarrier(slices.Index(m.Fields, field))
}

// isOnlyCarrier reports whether Fields[i] is read only as a carrier, and isn't also a column's own field. Such
// fields come last in Fields.
func (m *Mapper) isOnlyCarrier(i int) bool { return i >= m.carriersStart }

// findCarrier returns the first of the column's carriers in which the item has JSON.
func (m *Mapper) findCarrier(it *Item, c *resolvedColumn) (*carrier, bool) {
	for i := range c.carriers {
		candidate := &c.carriers[i]
		if m.seemsToHoldJSON(it, candidate) {
			return candidate, true
		}
	}
	return nil, false
}

// seemsToHoldJSON reports whether the item's value for a carrier is meant as a JSON object or array.
//
// Ordinary text can start with a bracket too, as in "[Draft] Hello". Invalid JSON therefore only counts if there is
// another reason to expect JSON: the text has the path's first segment in quotes, or the mapping expands a JSON array.
func (m *Mapper) seemsToHoldJSON(it *Item, candidate *carrier) bool {
	text, _ := m.fieldOf(it, candidate.field)
	if !beginsContainer(text) {
		return false
	}
	if m.expandsArray() || strings.Contains(text, `"`+candidate.firstMember()+`"`) {
		return true
	}
	return value.IsWellFormedJSON(removeJavaTypes(text))
}

// beginsContainer reports whether text starts like a JSON object or array, possibly encoded in a JSON string. It must
// match the check in carriers.lua.
func beginsContainer(text string) bool {
	return isContainer(strings.TrimPrefix(skipSpace(text), `"`))
}

// convertCarried converts a value inside the JSON of a field.
func (m *Mapper) convertCarried(it *Item, c *resolvedColumn, from *carrier) (any, error) {
	m.hasReadCarrier.Store(true)

	text, _ := m.fieldOf(it, from.field)
	raw, err := from.readPath(text, m.quoting)
	if err != nil {
		return nil, err
	}
	return c.convertJSON(raw, m.quoting)
}

// readPath returns the JSON at the carrier's path in text. If the path is missing, it returns "", and also an
// error if there is a near miss.
func (c *carrier) readPath(text string, q Quoting) (raw string, err error) {
	text, err = q.readJSON(text)
	if err != nil {
		return "", err
	}

	// A Verbatim mapping normally removes no wrapping. Inside a carrier, it does so where the wrapping is unambiguous
	// (Evident).
	innerQuoting := q
	if q == Verbatim {
		innerQuoting = Evident
	}

	// follow fills reached with the JSON at each step of the path: for "a.b", the whole document, then a, then b.
	const onlyPath = 0 // the index of c.path in c.tree
	reached := make([]string, len(c.tree.steps))
	c.tree.follow(skipSpace(text), innerQuoting, reached)
	if raw := c.tree.valueAt(onlyPath, reached); raw != "" {
		return raw, nil
	}

	// Look for a near miss in the deepest value found. checkMissingPath accepts weaker evidence if the paths of all
	// columns are missing, but only this column's path is known here.
	const allPathsMissing = false
	deepest, rest := c.tree.lastReached(c.path, reached)
	return "", checkMissingPath(q.unwrapContainer(deepest), c.path, rest, []string{c.path}, allPathsMissing)
}

// HasReadCarrier reports whether the mapper has ever looked for a column inside the JSON of a field.
func (m *Mapper) HasReadCarrier() bool { return m.hasReadCarrier.Load() }

// LacksField reports whether the hash has neither a field nor a carrier for some column.
func (m *Mapper) LacksField(hash *Value) bool {
	if hash.Missing == nil { // every field that was read exists
		return false
	}
	it := Item{read: hash}
	for _, column := range m.fieldColumns {
		if !m.hasFieldOrCarrier(&it, &m.columns[column]) {
			return true
		}
	}
	return false
}

// hasFieldOrCarrier reports whether the item has the column's own field or a carrier for it.
func (m *Mapper) hasFieldOrCarrier(it *Item, c *resolvedColumn) bool {
	_, hasCarrier := m.findCarrier(it, c)
	return hasCarrier || m.hasOwnField(it, c)
}

// hasOwnField reports whether the item has the field that the column names, with or without quotes.
func (m *Mapper) hasOwnField(it *Item, c *resolvedColumn) bool {
	if _, exists := m.fieldOf(it, c.index); exists {
		return true
	}
	_, exists := m.quotedFieldOf(it, c)
	return exists
}

// usesCarrier reports whether a column gets its value from the JSON in a field.
func (m *Mapper) usesCarrier(it *Item) bool {
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		_, hasCarrier := m.findCarrier(it, c)
		if hasCarrier && !m.hasOwnField(it, c) {
			return true
		}
	}
	return false
}
