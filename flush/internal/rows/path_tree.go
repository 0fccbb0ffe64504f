package rows

import (
	"strings"
)

// A pathTree is a trie of the columns' JSON paths, so that each object or array is parsed only once. It holds no data:
// follow writes what it finds to the caller's slice, reached. For the paths "user.id" and "user.name":
//
//	i  steps[i]  reached[i]
//	0  the root  {"user": {"id": 7}}
//	1  user      {"id": 7}
//	2  id        7
//	3  name      empty, because the document lacks it
type pathTree struct {
	steps []pathStep // steps[0] is the document root; parents precede their children
	ends  []int      // for each path, the index in steps of its last segment: [2, 3] above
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
		raw := q.decodeNestedJSON(reached[i])

		// Read Jackson's ["com.example.User", {"id": 7}] twice: as an object for "id", and as an array for "1.id".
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
func (q Quoting) unwrapContainer(raw string) string { return q.openObject(q.decodeNestedJSON(raw)) }

// openObject returns the object in Jackson's [class, object], and other valid JSON unchanged. With Verbatim, which
// turns unwrapping off, it always returns raw.
func (q Quoting) openObject(raw string) string {
	if inner := removeClass(raw); q != Verbatim && inner[0] == '{' {
		return inner
	}
	return raw
}
