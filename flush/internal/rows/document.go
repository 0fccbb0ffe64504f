package rows

import (
	"errors"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A document is an item's payload, validated as JSON. Some serializers encode a document twice, so that {"id":7} is
// stored as the JSON string "{\"id\":7}". Otherwise, stored and decoded are equal.
type document struct {
	stored  string  // the payload as standard JSON
	decoded string  // the same without the second encoding
	quoting Quoting // the setting with which the payload was parsed
}

// convertDocument fills the columns that read a JSON path. It returns a rejection, a warning or nil.
func (m *Mapper) convertDocument(it *Item, row []any) *BadValue {
	bad := m.convertPaths(it, m.quoting, row)
	if bad.IsRejected() && m.quoting == Verbatim {
		// The item stays rejected. The second attempt only shows whether to suggest "quoted: true".
		worksIfQuoted := m.convertPaths(it, Quoted, row) == nil
		if worksIfQuoted {
			bad.Reason += hintQuoted
		}
	}
	return bad
}

// convertPaths parses the item's payload as JSON with the quoting q, and fills the columns that read a path in it.
func (m *Mapper) convertPaths(it *Item, q Quoting, row []any) *BadValue {
	payload, err := q.readJSON(it.payload())
	if err != nil {
		return &BadValue{Reason: err.Error()}
	}
	doc := &document{stored: payload, decoded: q.decodeNestedJSON(payload), quoting: q}

	// Look up all paths in one walk. For the paths "user.id" and "user.name", stepValues might receive:
	//
	//	(root)               user       id  name
	//	{"user": {"id": 7}}  {"id": 7}  7   "" (missing)
	stepCount := len(m.paths.steps)
	stepValues := make([]string, 0, 32) // stays on the stack for most mappings
	stepValues = slices.Grow(stepValues, stepCount)[:stepCount]
	m.paths.follow(doc.decoded, q, stepValues)

	nearMiss := m.findPathNearMiss(it, doc, stepValues)
	if nearMiss.IsRejected() {
		return nearMiss
	}
	if bad := m.fillPathColumns(it, doc, stepValues, row); bad != nil {
		return bad
	}
	return nearMiss // nil, or only a warning
}

// findPathNearMiss reports the first column whose path is missing, but whose value seems to be elsewhere.
func (m *Mapper) findPathNearMiss(it *Item, doc *document, stepValues []string) *BadValue {
	exists := func(c *resolvedColumn) bool {
		return m.selectJSON(it, c, doc, stepValues) != ""
	}
	// noneFound means that the document has none of the paths that the columns name.
	checkMissing := func(c *resolvedColumn, noneFound bool) error {
		if err := it.checkScalarElement(c, doc.decoded); err != nil {
			return err
		}

		// For "user.name" in {"user": {"id": 7}}, deepest is {"id": 7} and rest is "name".
		deepest, rest := m.paths.lastReached(c.Field, stepValues)
		parent := doc.quoting.unwrapContainer(deepest)
		if err := checkMissingPath(parent, c.Field, rest, m.Fields, noneFound); err != nil {
			return err
		}
		return it.checkEnclosingValue(c)
	}
	return m.findNearMiss(exists, checkMissing)
}

// fillPathColumns converts the JSON of each column that reads a path, and stores the results in row.
func (m *Mapper) fillPathColumns(it *Item, doc *document, stepValues []string, row []any) *BadValue {
	anyFound := false
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		raw := m.selectJSON(it, c, doc, stepValues)
		if raw != "" {
			anyFound = true
		}

		var err error
		row[column], err = c.convertJSON(raw, doc.quoting)
		if err != nil {
			return c.Refuse(err)
		}
	}

	if !anyFound && m.requiresSomePath() {
		return rejectf("%s has none of the paths %s: correct the fields in the mapping",
			value.Show(doc.decoded), strings.Join(m.Fields, ", "))
	}
	return nil
}

// requiresSomePath reports whether a document that has none of the columns' paths is rejected.
func (m *Mapper) requiresSomePath() bool {
	// Mapper.Rows has its own message for a missing array.
	if m.expandsArray() {
		return false
	}
	// A mapping whose rows are identified by the Redis key's name (ExactKey) accepts such a document.
	return len(m.fieldColumns) > 0 && !m.ExactKey
}

// selectJSON returns the raw JSON that a column reads, or "" if it is missing. A few fields have a second meaning,
// which applies if the document has no member with that name:
//
//	value                  the whole document, if the column can store it and the mapping has no exact key
//	$name, name, position  the element's map key or array index (see isElementNameColumn)
func (m *Mapper) selectJSON(it *Item, c *resolvedColumn, doc *document, stepValues []string) string {
	isJSONColumn := c.Type.Kind == value.JSON
	if isJSONColumn && c.Field == WholeField {
		return storableForm(doc.stored, doc.decoded)
	}
	if raw := m.paths.valueAt(c.index, stepValues); raw != "" {
		return raw
	}

	if c.Field == "value" && !m.ExactKey {
		if isJSONColumn {
			return storableForm(doc.stored, doc.decoded)
		}
		if doc.isScalar() {
			return doc.decoded
		}
	}
	if it.isElementNameColumn(c) {
		return quoteJSON(it.Name)
	}
	return ""
}

// isScalar reports whether the document, without any Java class name, is neither an object nor an array.
func (doc *document) isScalar() bool {
	withoutClass := removeClass(skipSpace(doc.decoded))
	return !isContainer(withoutClass)
}

// checkScalarElement returns an error if a column looks for a member, such as "sku", in the elements of [7, 8].
// It allows that if the column has a default, or writes the field as ".sku".
func (it *Item) checkScalarElement(c *resolvedColumn, text string) error {
	isScalarElement := it.isJSONElement() && !isContainer(text) && text != "null"
	mayBeMissing := c.isExplicit || c.Default != nil
	if isScalarElement && !mayBeMissing {
		return errors.New("the element has no members: " +
			"use field: value for the element itself, or field: name for its map key")
	}
	return nil
}
