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
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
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
func (d *draft) listArrays(payloads []string) []string {
	if d.table == nil || d.Column != "" || d.source != rows.String && d.source != rows.List {
		return nil
	}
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

// expand returns an entry for each object in the array of the layout's path, or else the entry itself.
func (d *draft) expand(e entry) (entries []entry) {
	if d.path == "" {
		return []entry{e}
	}
	members := map[string]json.RawMessage{rows.WholeField: json.RawMessage(e.value)}
	_ = json.Unmarshal([]byte(e.value), &members) // an array has none
	for position, element := range elementsOf(members[d.path]) {
		if strings.HasPrefix(element, "{") {
			entries = append(entries, entry{key: e.key, name: strconv.Itoa(position), value: element, outer: e.value})
		}
	}
	return entries
}

// takesElements reports whether a column takes something from the elements of the array.
func (d *draft) takesElements() bool {
	return slices.ContainsFunc(slices.Concat(d.key, d.columns), func(c column) bool {
		return c.from != nil && c.from.origin == ofFields && !strings.HasPrefix(c.from.name, rows.OuterPrefix)
	})
}

// canTakeWhole reports whether a column can get all fields of an entry as JSON.
func (d *draft) canTakeWhole() bool {
	return d.table != nil && d.As != Increments && (d.isJSON || d.source == rows.Stream || d.source == rows.Hash && d.names.Pattern == nil)
}

// matchWhole gives the whole value to a column for JSON that no field names, unless the fields make it needless.
func (d *draft) matchWhole() {
	whole := &piece{name: rows.WholeField, origin: ofFields, values: []string{"{}"}, entries: []int{0}}
	columns := d.freeColumns().named(d.Column)
	if d.Column == "" {
		columns = d.freeColumns().filter(func(c tableColumn) bool {
			return whole.suits(c) && !d.isNamedByField(c) && (c.IsRequired || len(d.columns) == 0 || d.As == Queue && len(d.listSpareFields()) > 0)
		})
	}
	if d.canTakeWhole() && d.assign(whole, columns, "the whole value") {
		d.columns[len(d.columns)-1].typ = value.Type{Kind: value.JSON}
	}
}

// takesOnlyWhole reports whether no field of the value has a column of its own.
func (d *draft) takesOnlyWhole() bool {
	return len(d.columns) == 1 && d.columns[0].from != nil && d.columns[0].from.name == rows.WholeField
}
