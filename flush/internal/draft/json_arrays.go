package draft

import (
	"encoding/json"
	"maps"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// One JSON value can hold the data for several rows, as in {"items":[{"sku":1},{"sku":2}]}. This file finds
// such arrays, and turns their elements into entries.

// listArrays returns the paths of the arrays of objects in the values.
func listArrays(payloads []string) (paths []string) {
	for _, payload := range payloads {
		paths = slices.AppendSeq(paths, maps.Keys(findArrays(payload)))
	}
	return lists.Head(lists.Distinct(paths), maxOffers)
}

// expand returns an entry for each object in the array at a path. Without a path, it returns the entry itself.
func expand(e entry, path string) []entry {
	if path == "" {
		return []entry{e}
	}
	var entries []entry
	for i, element := range findArrays(e.value)[path] {
		entries = append(entries, entry{
			key:   e.key,
			name:  strconv.Itoa(i),
			value: element,
			outer: e.value,
		})
	}
	return entries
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
	elements = lists.Head(elements, sample.MaxElements)
	return lists.Map(elements, func(raw json.RawMessage) string { return string(raw) })
}
