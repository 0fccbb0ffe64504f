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
)

// areObjects reports whether there are texts, all of them are JSON objects, and one has members.
func areObjects(texts []string) bool {
	return slices.ContainsFunc(texts, func(v string) bool { return strings.Contains(v, ":") }) &&
		!slices.ContainsFunc(texts, func(v string) bool { return !strings.HasPrefix(v, "{") || !(isCut(v) || json.Valid([]byte(v))) })
}

// addPaths adds the members of an object, as far as its text goes. A path can't have a name with a dot.
func (s fieldSet) addPaths(entry int, prefix, object string, depth int) {
	members := json.NewDecoder(strings.NewReader(object))
	_, _ = members.Token() // the brace
	for members.More() {
		token, _ := members.Token()
		name, isName := token.(string)
		var raw json.RawMessage
		if !isName || members.Decode(&raw) != nil {
			return
		}
		if strings.Contains(name, ".") {
			s.named(prefix + name + unreachable)
			continue
		}
		field := s.named(prefix + name)
		if raw[0] == '[' && serializedAsJSON.Match(raw) { // Jackson's ["java.util.Date",1767225600000]
			raw = raw[bytes.IndexByte(raw, ',')+1 : len(raw)-1]
		}
		var text string
		switch {
		case string(raw) == "null":
		case json.Unmarshal(raw, &text) == nil:
			field.add(entry, text)
			field.isText = true
		default:
			field.add(entry, string(raw))
			if bytes.HasPrefix(raw, []byte("{")) && depth > 1 {
				s.addPaths(entry, prefix+name+".", string(raw), depth-1)
			}
		}
	}
}

// listArrays returns the paths of the arrays of objects in the values.
func listArrays(payloads []string) []string {
	paths := make(map[string]bool)
	for _, payload := range payloads {
		members := map[string]json.RawMessage{rows.WholeField: json.RawMessage(payload)}
		_ = json.Unmarshal([]byte(payload), &members) // an array has none
		for name, raw := range members {
			if areObjects(elementsOf(raw)) && (name == rows.WholeField || plainName.MatchString(name)) && len(paths) < maxOffers {
				paths[name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(paths))
}

// elementsOf returns the elements of an array, or nil.
func elementsOf(array []byte) []string {
	var list []json.RawMessage
	_ = json.Unmarshal(array, &list)
	return lists.Map(list[:min(len(list), maxElements)], func(raw json.RawMessage) string { return string(raw) })
}

// expand returns an entry for each object in the array at a path, or else the entry itself.
func expand(e entry, path string) (entries []entry) {
	if path == "" {
		return []entry{e}
	}
	members := map[string]json.RawMessage{rows.WholeField: json.RawMessage(e.value)}
	_ = json.Unmarshal([]byte(e.value), &members) // an array has none
	for position, element := range elementsOf(members[path]) {
		if strings.HasPrefix(element, "{") {
			entries = append(entries, entry{key: e.key, name: strconv.Itoa(position), value: element, outer: e.value})
		}
	}
	return entries
}
