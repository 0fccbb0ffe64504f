package draft

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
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

// listArrays returns the paths of the arrays of objects in the values.
func listArrays(payloads []string) (paths []string) {
	for _, payload := range payloads {
		paths = slices.AppendSeq(paths, maps.Keys(findArrays(payload)))
	}
	return lists.Head(lists.Distinct(paths), maxOffers)
}

// findArrays returns the first elements of each array of objects in a value, by its path.
func findArrays(payload string) map[string][]string {
	arrays := make(map[string][]string)
	for name, member := range topLevelValues(payload) {
		elements := firstElements(member)
		if areObjects(elements) && (name == rows.WholeField || plainName.MatchString(name)) {
			arrays[name] = elements
		}
	}
	return arrays
}

// topLevelValues returns the payload itself and, if it is a JSON object, its members, by path.
func topLevelValues(payload string) map[string]json.RawMessage {
	values := map[string]json.RawMessage{rows.WholeField: json.RawMessage(payload)}
	var members map[string]json.RawMessage
	if err := json.Unmarshal([]byte(payload), &members); err != nil {
		return values
	}
	maps.Copy(values, members)
	return values
}

// firstElements returns the first elements of a JSON array, or nil for any other value.
func firstElements(value json.RawMessage) []string {
	var elements []json.RawMessage
	if err := json.Unmarshal(value, &elements); err != nil {
		return nil
	}
	return lists.Map(lists.Head(elements, sample.MaxElements), func(raw json.RawMessage) string { return string(raw) })
}

// expand returns an entry for each object in the array at a path. Without a path, it returns the entry itself.
func expand(e entry, path string) (entries []entry) {
	if path == "" {
		return []entry{e}
	}
	for position, element := range findArrays(e.value)[path] {
		entries = append(entries, entry{key: e.key, name: strconv.Itoa(position), value: element, outer: e.value})
	}
	return entries
}
