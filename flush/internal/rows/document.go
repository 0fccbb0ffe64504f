package rows

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A pathTree is a trie of the columns' JSON paths, so that each object or array is parsed only once. For the paths
// "user.id" and "user.name", steps holds the root, "user", "id" and "name", and ends is [2, 3].
type pathTree struct {
	steps []pathStep // steps[0] is the document root; parents precede their children
	ends  []int      // for each path, the index in steps of its last segment
}

type pathStep struct {
	name     string
	children []int // indexes into pathTree.steps
}

func newPathTree(paths []string) pathTree {
	t := pathTree{steps: make([]pathStep, 1), ends: make([]int, len(paths))}
	for i, path := range paths {
		if path == WholeField {
			continue // the whole document is the root, so ends[i] stays 0
		}
		step := 0
		for name := range strings.SplitSeq(path, ".") {
			child := t.findChild(step, name)
			if child < 0 {
				child = len(t.steps)
				t.steps = append(t.steps, pathStep{name: name})
				t.steps[step].children = append(t.steps[step].children, child)
			}
			step = child
		}
		t.ends[i] = step
	}
	return t
}

// findChild returns the index of the parent step's child with the given name, or -1.
func (t *pathTree) findChild(parent int, name string) int {
	for _, child := range t.steps[parent].children {
		if t.steps[child].name == name {
			return child
		}
	}
	return -1
}

// follow walks a valid JSON document, and stores the raw value of step i in reached[i]. If an object has duplicate
// names, the last one wins.
func (t *pathTree) follow(root string, q Quoting, reached []string) {
	reached[0] = root
	for i := range t.steps {
		if reached[i] == "" || t.steps[i].children == nil {
			continue
		}
		raw := q.openString(reached[i]) // a path continues into JSON that is encoded in a string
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
		if child := t.findChild(parent, r.name); child >= 0 {
			reached[child] = r.value
		}
	}
}

// lastReached returns the deepest value that follow found along a missing path, and the remainder of the path.
func (t *pathTree) lastReached(path string, reached []string) (raw, rest string) {
	for step := 0; ; {
		name, next, _ := strings.Cut(path, ".")
		child := t.findChild(step, name)
		if reached[child] == "" {
			return reached[step], path
		}
		step = child
		path = next
	}
}

// openObject returns the object in Jackson's [class, object], and other valid JSON unchanged.
func (q Quoting) openObject(raw string) string {
	if inner := removeClass(raw); q != Verbatim && inner[0] == '{' {
		return inner
	}
	return raw
}

// A document is an item's payload, validated as JSON. Some serializers encode a document twice, so that {"id":7} is
// stored as the JSON string "{\"id\":7}". Otherwise, the two fields are equal.
type document struct {
	stored  string // the payload as standard JSON
	decoded string // the same without the second encoding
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
	doc := document{stored: payload, decoded: q.openString(payload)}
	var stackBuf [32]string // avoids an allocation for most mappings
	reached := slices.Grow(stackBuf[:0], len(m.paths.steps))[:len(m.paths.steps)]
	m.paths.follow(doc.decoded, q, reached)

	// valueOf returns the raw JSON for Fields[i], or "" if it is missing.
	valueOf := func(i int) string {
		return m.selectJSON(it, &m.columns[m.fieldColumns[i]], doc, reached[m.paths.ends[i]])
	}
	exists := func(i int) bool { return valueOf(i) != "" }
	checkMissing := func(c *resolvedColumn, noneFound bool) error {
		if err := it.checkScalarElement(c, doc.decoded); err != nil {
			return err
		}
		raw, rest := m.paths.lastReached(c.Field, reached)
		parent := q.openObject(q.openString(raw))
		if err := checkMissingPath(parent, c.Field, rest, m.Fields, noneFound); err != nil {
			return err
		}
		return it.checkEnclosingValue(c)
	}

	nearMiss := m.findNearMiss(exists, checkMissing)
	if nearMiss.IsRejected() {
		return nearMiss
	}
	hasValue := false
	for i, column := range m.fieldColumns {
		raw := valueOf(i)
		row[column], err = m.columns[column].convertJSON(raw, q)
		if err != nil {
			return m.columns[column].Refuse(err)
		}
		if raw != "" {
			hasValue = true
		}
	}
	readsNoPaths := len(m.fieldColumns) == 0
	allowsAllMissing := readsNoPaths || m.ExactKey || m.expandsArray() // Rows reports a missing array itself
	if !hasValue && !allowsAllMissing {
		return &BadValue{Reason: fmt.Sprintf("%s has none of the paths %s: correct the fields in the mapping", value.Show(doc.decoded), strings.Join(m.Fields, ", "))}
	}
	return nearMiss
}

// selectJSON returns the raw JSON that a column reads, or "" if it is missing. That is normally atPath, the value at
// the column's path. If there is none, the field "value" can mean the whole document, and "name" or "position" can
// mean an element's map key or array index.
func (m *Mapper) selectJSON(it *Item, c *resolvedColumn, doc document, atPath string) string {
	isMissing := atPath == ""
	meansWholeValue := isMissing && !m.ExactKey && c.Field == "value"
	switch {
	case c.Type.Kind == value.JSON && (meansWholeValue || c.Field == WholeField):
		return storableForm(doc.stored, doc.decoded)
	case meansWholeValue && !isContainer(removeClass(skipSpace(doc.decoded))):
		return doc.decoded
	case isMissing:
		return it.nameAsValue(c)
	}
	return atPath
}

// checkScalarElement returns an error if a column expects a member in an array element such as 7 or "a".
// The member may be missing if the column has a default, or an explicit path such as ".sku".
func (it *Item) checkScalarElement(c *resolvedColumn, text string) error {
	isScalarElement := it.isArrayElement() && !isContainer(text) && text != "null"
	if isScalarElement && !c.isExplicit && c.Default == nil {
		return errors.New("the element has no members: use field: value for the element itself, or field: name for its map key")
	}
	return nil
}
