package rows

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// ListUnmapped returns the fields, paths and parts of an item's value that no column reads.
func (m *Mapper) ListUnmapped(it *Item) (names []string) {
	for _, part := range m.patterns()[fromValuePart].Parts {
		if !slices.ContainsFunc(m.columns, func(c resolvedColumn) bool { return c.Field == part || c.origin == fromPayload }) {
			names = append(names, part)
		}
	}
	if m.Type == SortedSet && !slices.ContainsFunc(m.columns, func(c resolvedColumn) bool { return c.origin == fromScore }) {
		names = append(names, "score")
	}
	if m.ReadsAllFields {
		return names
	}
	if m.IsJSON {
		return append(names, m.listUnmappedOfDocument(it.payload())...)
	}
	for pair := range slices.Chunk(it.Fields, 2) { // names and values alternate
		names = append(names, m.listUnmappedAt(m.quoting.unwrap(pair[0]), pair[len(pair)-1])...)
	}
	return names
}

// listUnmappedOfDocument returns the paths in a JSON document that no column reads.
func (m *Mapper) listUnmappedOfDocument(text string) (names []string) {
	switch {
	case m.Path == WholeField: // the document itself is the array whose elements become rows
		return m.listUnmappedAt(WholeField, text)
	case slices.ContainsFunc(m.columns, readsDocument):
		return nil
	}
	for r := m.readContainer(text); r.next(); {
		names = append(names, m.listUnmappedAt(r.name, r.value)...)
	}
	return names
}

// readsDocument reports whether a column gets a whole JSON text. For a JSON column, the field "value" can mean that too.
func readsDocument(c resolvedColumn) bool {
	return c.origin == fromField && (c.Field == WholeField || c.Field == "value" && c.Type.Kind == value.JSON)
}

// listUnmappedAt returns the unmapped paths at or below path, whose value is text. For the path "user" and the value
// {"id": 7, "name": "Ann"}, it returns "user.name" if a column reads "user.id", and "user" if no column reads any of
// it.
func (m *Mapper) listUnmappedAt(path, text string) (names []string) {
	columnFields := m.Fields[:m.carriersStart] // without the fields that are only carriers
	switch {
	case m.expandsArray() && path == m.Path: // the array whose elements become rows
		for r := m.readContainer(text); r.next(); {
			for _, name := range m.elements.listUnmappedOfDocument(r.value) {
				names = append(names, strings.TrimPrefix(path+"."+name, "..")) // the root path "." adds no prefix
			}
		}
	case slices.Contains(columnFields, path): // a column reads all of it
		return nil
	case slices.ContainsFunc(m.Fields, func(field string) bool { return strings.HasPrefix(field, path+".") }): // a column reads part of it
		for r := m.readContainer(text); r.next(); {
			names = append(names, m.listUnmappedAt(path+"."+r.name, r.value)...)
		}
	default:
		return []string{path}
	}
	return names
}

// readContainer reads the members of an object or array. Any other text has none.
func (m *Mapper) readContainer(text string) memberReader {
	text, err := m.quoting.readJSON(text)
	if err != nil {
		return memberReader{}
	}
	// A serializer may have wrapped the container in a JSON string, or in Jackson's [class, object].
	return readMembers(m.quoting.openObject(m.quoting.openString(strings.TrimSpace(text))))
}
