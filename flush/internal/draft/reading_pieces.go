package draft

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

func (d *reading) addParts(p pattern, from origin, textOf func(entry) string) {
	for i := range p.countParts() {
		part := &piece{name: p.Parts[i], origin: from, isNamedByUser: p.isNamedByUser, wordBefore: lastOf(words(p.Literals[i]))}
		part.prefix = p.Literals[i][strings.LastIndexByte(p.Literals[i], ':')+1:]
		for n, e := range d.entries {
			if values, ok := p.Match(textOf(e)); ok {
				part.add(n, values[i])
			}
		}
		d.parts = append(d.parts, part)
	}
}

// addBuiltInFields adds the pieces that the config file has fixed names for, such as "score".
func (d *reading) addBuiltInFields(as Meaning) {
	nameOf := func(e entry) string { return e.name }
	valueOf := func(e entry) string { return e.value }
	switch {
	case d.source == rows.Stream:
		d.addField("id", elementID, nameOf)
	case d.source == rows.List && !as.takes() && d.path == "":
		d.addField("position", elementID, nameOf)
	case d.hasMembers() && !d.names.isSet() && !d.isJSON:
		d.addField("member", elementID, nameOf)
	}
	if d.source == rows.SortedSet {
		d.addField("score", wholeValue, valueOf)
	} else if d.hasOneValue() {
		d.addField("value", wholeValue, valueOf)
	}
}

// addField adds a piece that every entry has.
func (d *reading) addField(name string, from origin, textOf func(entry) string) {
	field := &piece{name: name, origin: from}
	for n, e := range d.entries {
		field.add(n, textOf(e))
	}
	d.fields = append(d.fields, field)
}

// addNamedFields adds the application's own fields and JSON paths, and notes those that can't be mapped.
func (d *reading) addNamedFields(isForNewTable bool) {
	fields := d.collectFields(isForNewTable)
	var leftOut []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		// A part that the user didn't name is renamed later, so it doesn't block a field's name.
		isTaken := slices.ContainsFunc(slices.Concat(d.parts, d.fields), func(p *piece) bool { return p.name == name && (p.isNamedByUser || !p.isPart()) })
		hasUnusableName := name == "" || len(name) > sample.MaxFieldBytes || !utf8.ValidString(name) || strings.Contains(name, unreachable)
		isTableFull := isForNewTable && len(d.fields) >= maxFields
		if name == "id" && d.source == rows.Stream {
			d.notes = append(slices.Clip(d.notes), `The entries' own field "id" can't be mapped, because that name refers to the stream entry ID. `+
				"To keep it, rename the field in your application.")
		} else if isTaken || hasUnusableName || isTableFull {
			leftOut = append(leftOut, strings.TrimSuffix(name, unreachable))
		} else {
			d.fields = append(d.fields, fields[name])
		}
	}
	if leftOut != nil {
		note := fmt.Sprintf("Skipped fields: %s. Their names can't be mapped, or there are too many. They are lost if take removes them.", quoteAll(lists.Head(leftOut, maxFields)))
		d.notes = append(slices.Clip(d.notes), note)
	}
}

// collectFields returns the fields of the entries, and the paths into their JSON. A new table gets only the top level.
func (d *reading) collectFields(isForNewTable bool) fieldSet {
	fields := make(fieldSet)
	depth := maxDepth
	if isForNewTable {
		depth = 1
	}
	for n, e := range d.entries {
		if d.isJSON {
			fields.addPaths(n, "", d.encodeEntry(e), depth)
		}
		if strings.HasPrefix(e.outer, "{") {
			fields.addPaths(n, rows.OuterPrefix, e.outer, depth)
		}
		for pair := range slices.Chunk(e.fields, 2) {
			fields.findOrAdd(pair[0]).add(n, pair[1])
			if depth > 1 && areObjects(pair[1:]) {
				fields.addPaths(n, pair[0]+".", pair[1], depth-1)
			}
		}
	}
	return fields
}

// encodeEntry returns all fields of an entry as JSON.
func (d *reading) encodeEntry(e entry) string {
	switch {
	case d.isJSON && d.hasMembers():
		return e.name // the member itself is the JSON
	case d.isJSON:
		return e.value
	}
	fields := make(map[string]string)
	for pair := range slices.Chunk(e.fields, 2) {
		fields[pair[0]] = pair[1]
	}
	object, _ := json.Marshal(fields) // can't fail for a map of strings
	return string(object)
}

// nameParts names the placeholders that the user didn't name. preferred returns candidates, best first. A placeholder
// shadows a field of the same name, so the names of used fields are avoided.
func (d *reading) nameParts(usedFields []*piece, preferred func(part *piece) []string) {
	userNamed := lists.Filter(d.parts, func(p *piece) bool { return p.isNamedByUser })
	// The config file reserves these names for built-in fields, and "id" for a stream's entry ID.
	taken := slices.Concat([]string{"value", "score", "member", "position"}, namesOf(usedFields), namesOf(userNamed))
	if d.source == rows.Stream {
		taken = append(taken, "id")
	}
	for _, p := range d.parts {
		if !p.isNamedByUser {
			names := slices.DeleteFunc(preferred(p), func(name string) bool { return !plainName.MatchString(name) })
			p.name = text.FirstFree(taken, append(names, "key_part")...)
			taken = append(taken, p.name)
		}
	}
}
