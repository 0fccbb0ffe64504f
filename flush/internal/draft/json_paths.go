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
	if field := s[name]; field != nil {
		return field
	}
	if len(s) == maxPaths {
		return &piece{}
	}
	s[name] = &piece{name: name, origin: namedField}
	return s[name]
}

// addPaths adds the members of one entry's JSON object, down to depth levels. With a depth of 2,
// {"user":{"id":7}} adds the fields user and user.id.
func (s fieldSet) addPaths(entryIndex int, prefix, object string, depth int) {
	for _, member := range decodeMembers(object) {
		path := prefix + member.name
		// Dots separate the steps of a path, so a path can't address a name that contains one.
		if strings.Contains(member.name, ".") {
			s.findOrAdd(path + unreachable)
			continue
		}

		raw := stripJavaClass(member.value)
		s.findOrAdd(path).addJSON(entryIndex, raw)
		if depth > 1 && bytes.HasPrefix(raw, []byte("{")) {
			s.addPaths(entryIndex, path+".", string(raw), depth-1)
		}
	}
}

type jsonMember struct {
	name  string
	value json.RawMessage
}

// decodeMembers returns the members of a JSON object in order. The sample truncates long values, so an error
// just ends the list.
func decodeMembers(object string) []jsonMember {
	decoder := json.NewDecoder(strings.NewReader(object))
	_, _ = decoder.Token() // skip the opening brace

	var members []jsonMember
	for decoder.More() {
		token, err := decoder.Token()
		if err != nil {
			break
		}
		name, isName := token.(string)
		if !isName {
			break
		}
		var raw json.RawMessage
		if err := decoder.Decode(&raw); err != nil {
			break
		}
		members = append(members, jsonMember{name: name, value: raw})
	}
	return members
}

// stripJavaClass unwraps a value that the Jackson library has tagged with its class. For example,
// ["java.util.Date",1767225600000] becomes 1767225600000. Other values are returned unchanged.
func stripJavaClass(raw json.RawMessage) json.RawMessage {
	if raw[0] != '[' || !sample.SerializedAsJSON.Match(raw) {
		return raw
	}
	afterComma := bytes.IndexByte(raw, ',') + 1
	closingBracket := len(raw) - 1
	return raw[afterComma:closingBracket]
}

// addJSON records an entry's value for a field. A string is unquoted, and other values keep their JSON form.
func (p *piece) addJSON(entryIndex int, raw json.RawMessage) {
	if string(raw) == "null" {
		p.hasNull = true
		return
	}
	var unquoted string
	if err := json.Unmarshal(raw, &unquoted); err != nil {
		// The value isn't a string.
		p.add(entryIndex, string(raw))
		return
	}
	p.add(entryIndex, unquoted)
	p.isJSONString = true
}

// areObjects reports whether there are texts, all of them are JSON objects, and one has members.
func areObjects(texts []string) bool {
	isObject := func(v string) bool {
		return strings.HasPrefix(v, "{") && (sample.IsTruncated(v) || json.Valid([]byte(v)))
	}
	hasMember := func(v string) bool { return strings.Contains(v, ":") }
	return slices.ContainsFunc(texts, hasMember) && lists.Every(texts, isObject)
}
