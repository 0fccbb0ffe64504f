package draft

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// unreachable is appended to the name of a field that no path can address, so that it is reported and skipped.
const unreachable = "\x00"

// A fieldSet indexes fields by name.
type fieldSet map[string]*piece

// findOrAdd returns the field with this name, adding it if necessary. If the set is full, it returns a throwaway piece.
func (s fieldSet) findOrAdd(name string) *piece {
	if s[name] == nil && len(s) == maxPaths {
		return &piece{}
	}
	if s[name] == nil {
		s[name] = &piece{name: name, origin: namedField}
	}
	return s[name]
}

// addPaths adds the members of a possibly truncated JSON object, down to depth levels. With a depth of 2,
// {"user":{"id":7}} adds the fields user and user.id. A path can't address a name that contains a dot.
// entry is the index of the entry that contains the object.
func (s fieldSet) addPaths(entry int, prefix, object string, depth int) {
	members := json.NewDecoder(strings.NewReader(object))
	_, _ = members.Token() // the brace
	for members.More() {
		token, _ := members.Token() // nil where the object is truncated, which ends the loop
		name, isName := token.(string)
		if !isName {
			return
		}
		var raw json.RawMessage
		if err := members.Decode(&raw); err != nil {
			return
		}
		if strings.Contains(name, ".") {
			s.findOrAdd(prefix + name + unreachable)
			continue
		}
		field := s.findOrAdd(prefix + name)
		if raw[0] == '[' && sample.SerializedAsJSON.Match(raw) { // Jackson's ["java.util.Date",1767225600000]
			raw = raw[bytes.IndexByte(raw, ',')+1 : len(raw)-1] // keep the value after the class name
		}
		var text string
		switch {
		case string(raw) == "null":
			field.hasNull = true
		case json.Unmarshal(raw, &text) == nil:
			field.add(entry, text)
			field.isJSONString = true
		default:
			field.add(entry, string(raw))
			if bytes.HasPrefix(raw, []byte("{")) && depth > 1 {
				s.addPaths(entry, prefix+name+".", string(raw), depth-1)
			}
		}
	}
}

// areObjects reports whether there are texts, all of them are JSON objects, and one has members.
func areObjects(texts []string) bool {
	isObject := func(v string) bool {
		return strings.HasPrefix(v, "{") && (sample.IsTruncated(v) || json.Valid([]byte(v)))
	}
	hasMember := func(v string) bool { return strings.Contains(v, ":") }
	return slices.ContainsFunc(texts, hasMember) && lists.Every(texts, isObject)
}
