package rows

import (
	"errors"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A pathTree is a trie of the columns' JSON paths, so that each object or array is parsed only once. For the paths
// "user.id" and "user.name", steps holds the root, "user", "id" and "name", and ends is [2, 3].
//
// The tree holds no data. follow stores the JSON of each step in a slice that the caller provides, named reached,
// and the other methods read it from there. JSON is never empty, so "" means that the document lacks the step.
type pathTree struct {
	steps []pathStep // steps[0] is the document root; parents precede their children
	ends  []int      // for each path, the index in steps of its last segment
}

type pathStep struct {
	name     string
	children []int // indexes into pathTree.steps
}

// rootStep is the index of the step that stands for the whole document.
const rootStep = 0

func newPathTree(paths []string) pathTree {
	t := pathTree{
		steps: make([]pathStep, 1),
		ends:  make([]int, len(paths)),
	}
	for i, path := range paths {
		t.ends[i] = t.addPath(path)
	}
	return t
}

// addPath adds the steps that the tree lacks for a path, and returns the index of the path's last step.
func (t *pathTree) addPath(path string) int {
	if path == WholeField {
		return rootStep
	}

	step := rootStep
	for name := range strings.SplitSeq(path, ".") {
		child, exists := t.findChild(step, name)
		if !exists {
			child = len(t.steps)
			t.steps = append(t.steps, pathStep{name: name})
			t.steps[step].children = append(t.steps[step].children, child)
		}
		step = child
	}
	return step
}

// findChild returns the index of the parent step's child with the given name.
func (t *pathTree) findChild(parent int, name string) (int, bool) {
	for _, child := range t.steps[parent].children {
		if t.steps[child].name == name {
			return child, true
		}
	}
	return 0, false
}

// follow walks a valid JSON document, and stores the raw value of step i in reached[i]. If an object has duplicate
// names, the last one wins.
func (t *pathTree) follow(root string, q Quoting, reached []string) {
	reached[rootStep] = root
	for i := range t.steps {
		if reached[i] == "" || t.steps[i].children == nil {
			continue
		}

		// A path continues into JSON that is encoded in a string.
		raw := q.openString(reached[i])

		// In Jackson's ["com.example.User", {"id": 7}], both the paths "id" and "1.id" lead to the member.
		inner := q.openObject(raw)
		if hasClassName := len(inner) < len(raw); hasClassName {
			t.readChildren(i, inner, reached)
		}
		t.readChildren(i, raw, reached)
	}
}

// readChildren stores in reached the values that the object or array raw has for the parent step's children.
func (t *pathTree) readChildren(parent int, raw string, reached []string) {
	for r := readMembers(raw); r.next(); {
		if child, ok := t.findChild(parent, r.name); ok {
			reached[child] = r.value
		}
	}
}

// valueAt returns the JSON that follow found for the tree's i-th path, or "" if the document lacks that path.
func (t *pathTree) valueAt(i int, reached []string) string { return reached[t.ends[i]] }

// lastReached returns the deepest value that follow found along a path, and the remainder of the path. For
// "user.name" in {"user": {"id": 7}}, those are {"id": 7} and "name".
//
// The path must be in the tree, and missing from the document.
func (t *pathTree) lastReached(path string, reached []string) (raw, rest string) {
	step := rootStep
	rest = path
	for {
		name, afterName, _ := strings.Cut(rest, ".")
		child, ok := t.findChild(step, name)
		if !ok || reached[child] == "" {
			return reached[step], rest
		}
		step = child
		rest = afterName
	}
}

// unwrapContainer removes the two wrappings that can hide members: a JSON string, and Jackson's class name.
func (q Quoting) unwrapContainer(raw string) string { return q.openObject(q.openString(raw)) }

// openObject returns the object in Jackson's [class, object], and other valid JSON unchanged.
func (q Quoting) openObject(raw string) string {
	if inner := removeClass(raw); q != Verbatim && inner[0] == '{' {
		return inner
	}
	return raw
}

// A document is an item's payload, validated as JSON. Some serializers encode a document twice, so that {"id":7} is
// stored as the JSON string "{\"id\":7}". Otherwise, stored and decoded are equal.
type document struct {
	stored  string  // the payload as standard JSON
	decoded string  // the same without the second encoding
	quoting Quoting // the setting with which the payload was parsed
}

// convertDocument converts the columns that read a path into a JSON document. If the item is rejected with the quoting
// Verbatim, it tries again with Quoted, only to suggest that setting.
func (m *Mapper) convertDocument(it *Item, row []any) *BadValue {
	bad := m.convertPaths(it, m.quoting, row)
	if !bad.IsRejected() || m.quoting != Verbatim {
		return bad
	}
	worksIfQuoted := m.convertPaths(it, Quoted, row) == nil
	if worksIfQuoted {
		bad.Reason += hintQuoted
	}
	return bad
}

// convertPaths parses the item's payload as JSON with the quoting q, and fills the columns that read a path in it.
func (m *Mapper) convertPaths(it *Item, q Quoting, row []any) *BadValue {
	payload, err := q.readJSON(it.payload())
	if err != nil {
		return &BadValue{Reason: err.Error()}
	}
	doc := &document{stored: payload, decoded: q.openString(payload), quoting: q}

	// Look up all paths in one walk. reached receives the JSON at each step of m.paths, and for most mappings it
	// fits on the stack.
	stepCount := len(m.paths.steps)
	reached := make([]string, 0, 32)
	reached = slices.Grow(reached, stepCount)[:stepCount]
	m.paths.follow(doc.decoded, q, reached)

	nearMiss := m.findPathNearMiss(it, doc, reached)
	if nearMiss.IsRejected() {
		return nearMiss
	}
	if bad := m.fillPathColumns(it, doc, reached, row); bad != nil {
		return bad
	}
	return nearMiss // nil, or only a warning
}

// findPathNearMiss reports the first column whose path is missing, but whose value seems to be elsewhere.
func (m *Mapper) findPathNearMiss(it *Item, doc *document, reached []string) *BadValue {
	exists := func(c *resolvedColumn) bool {
		return m.selectJSON(it, c, doc, reached) != ""
	}
	checkMissing := func(c *resolvedColumn, noneFound bool) error {
		if err := it.checkScalarElement(c, doc.decoded); err != nil {
			return err
		}

		deepest, rest := m.paths.lastReached(c.Field, reached)
		parent := doc.quoting.unwrapContainer(deepest)
		if err := checkMissingPath(parent, c.Field, rest, m.Fields, noneFound); err != nil {
			return err
		}
		return it.checkEnclosingValue(c)
	}
	return m.findNearMiss(exists, checkMissing)
}

// fillPathColumns converts the JSON of each column that reads a path, and stores the results in row.
func (m *Mapper) fillPathColumns(it *Item, doc *document, reached []string, row []any) *BadValue {
	anyFound := false
	for _, column := range m.fieldColumns {
		c := &m.columns[column]
		raw := m.selectJSON(it, c, doc, reached)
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
	return len(m.fieldColumns) > 0 && !m.ExactKey
}

// selectJSON returns the raw JSON that a column reads, or "" if it is missing.
func (m *Mapper) selectJSON(it *Item, c *resolvedColumn, doc *document, reached []string) string {
	isJSONColumn := c.Type.Kind == value.JSON
	if isJSONColumn && c.Field == WholeField {
		return storableForm(doc.stored, doc.decoded)
	}
	if raw := m.paths.valueAt(c.index, reached); raw != "" {
		return raw
	}

	// If the document has no member named "value", that name can mean the document itself. Only a json column can
	// store an object or array.
	if c.Field == "value" && !m.ExactKey {
		if isJSONColumn {
			return storableForm(doc.stored, doc.decoded)
		}
		if doc.isScalar() {
			return doc.decoded
		}
	}

	// Likewise, "name" or "position" can mean the map key or array index of an element.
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

// checkScalarElement returns an error if a column expects a member in an array element such as 7 or "a".
// The member may be missing if the column has a default, or an explicit path such as ".sku".
func (it *Item) checkScalarElement(c *resolvedColumn, text string) error {
	isScalarElement := it.isArrayElement() && !isContainer(text) && text != "null"
	mayBeMissing := c.isExplicit || c.Default != nil
	if isScalarElement && !mayBeMissing {
		return errors.New("the element has no members: " +
			"use field: value for the element itself, or field: name for its map key")
	}
	return nil
}
