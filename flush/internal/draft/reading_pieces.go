package draft

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// addPieces splits the entries into pieces. For the hash post:7, these are the part 7, the fields title and views,
// and the whole hash as JSON. t is nil if the table doesn't exist yet.
func (d *reading) addPieces(as Meaning, t *table) {
	// There can be three patterns: for Redis keys, for field or member names, and for delimited values such as 7|42.
	d.addParts(d.keys, partOfKeyName, redisKeyOfEntry)
	d.addParts(d.names, partOfEntryName, nameOfEntry)
	d.addParts(d.values, partOfValue, valueOfEntry)
	d.addBuiltInFields(as)

	// Each field becomes a column of a new table, which gets only a limited number of top-level fields.
	if t == nil {
		d.addNamedFields(fieldLimits{depth: 1, count: maxFields})
		return
	}

	d.addNamedFields(fieldLimits{depth: maxDepth, count: math.MaxInt})
	if d.isJSON || d.hasFields() {
		d.whole = d.extractPiece(rows.WholeField, namedField, d.encodeEntry)
	}
}

func redisKeyOfEntry(e entry) string { return e.key }
func nameOfEntry(e entry) string     { return e.name }
func valueOfEntry(e entry) string    { return e.value }

// addParts adds a piece for each placeholder of a pattern. textOf returns the text that the pattern matches.
func (d *reading) addParts(p pattern, from origin, textOf func(entry) string) {
	for i := range p.countParts() {
		textBefore := p.Literals[i]
		part := &piece{
			name:          p.Parts[i],
			origin:        from,
			wordBefore:    lastOf(words(textBefore)),
			prefix:        lastOf(strings.Split(textBefore, ":")),
			isNamedByUser: p.isNamedByUser,
		}
		for entryIndex, e := range d.entries {
			if values, ok := p.Match(textOf(e)); ok {
				part.add(entryIndex, values[i])
			}
		}
		d.parts = append(d.parts, part)
	}
}

// addBuiltInFields adds the pieces that the config file has fixed names for, such as "score".
func (d *reading) addBuiltInFields(as Meaning) {
	entriesAreArrayElements := d.path != ""          // d.path leads to an array inside a JSON value
	nameIsUsedWhole := !d.names.isSet() && !d.isJSON // it is split into neither parts nor JSON fields

	// Depending on the Redis type, an entry's name is its stream entry ID, its list index or the member itself.
	switch {
	case d.source == rows.Stream:
		d.addField("id", elementID, nameOfEntry)
	case d.source == rows.List && !as.takes() && !entriesAreArrayElements:
		d.addField("position", elementID, nameOfEntry)
	case d.hasMembers() && nameIsUsedWhole:
		d.addField("member", elementID, nameOfEntry)
	}

	if d.source == rows.SortedSet {
		d.addField("score", wholeValue, valueOfEntry)
	} else if d.hasOneValue() {
		d.addField("value", wholeValue, valueOfEntry)
	}
}

// addField adds a piece that every entry has.
func (d *reading) addField(name string, from origin, textOf func(entry) string) {
	d.fields = append(d.fields, d.extractPiece(name, from, textOf))
}

// extractPiece returns a piece that holds the result of textOf for each entry.
func (d *reading) extractPiece(name string, from origin, textOf func(entry) string) *piece {
	p := &piece{name: name, origin: from}
	for entryIndex, e := range d.entries {
		p.add(entryIndex, textOf(e))
	}
	return p
}

// fieldLimits restrict which of the application's fields become pieces.
type fieldLimits struct {
	depth int // how many levels of nested JSON are read
	count int // how many fields the reading may have
}

// addNamedFields adds the application's own fields and JSON paths. Those that can't be mapped get a note instead.
//
// For example, no path can address a JSON member that has a dot in its name. collectFields flags such a name by
// appending the constant unreachable to it.
func (d *reading) addNamedFields(limits fieldLimits) {
	fields := d.collectFields(limits.depth)

	var skipped []string
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		switch {
		case name == "id" && d.source == rows.Stream:
			d.addNote(`The entries' own field "id" can't be mapped, ` +
				"because that name refers to the stream entry ID. " +
				"To keep it, rename the field in your application.")
		case d.isNameTaken(name), !isUsableFieldName(name), len(d.fields) >= limits.count:
			skipped = append(skipped, strings.TrimSuffix(name, unreachable))
		default:
			d.fields = append(d.fields, fields[name])
		}
	}

	if len(skipped) > 0 {
		names := quoteAll(lists.Head(skipped, maxFields))
		d.addNote("Skipped fields: " + names + ". Their names can't be mapped, or there are too many. " +
			"They are lost if take removes them.")
	}
}

// collectFields returns the fields of the entries, and the paths into their JSON down to depth levels.
func (d *reading) collectFields(depth int) fieldSet {
	fields := make(fieldSet)
	for entryIndex, e := range d.entries {
		if d.isJSON {
			fields.addPaths(entryIndex, "", d.encodeEntry(e), depth)
		}
		// An array element can also use the members of the object around its array.
		if strings.HasPrefix(e.outer, "{") {
			fields.addPaths(entryIndex, rows.OuterPrefix, e.outer, depth)
		}

		for pair := range slices.Chunk(e.fields, 2) {
			name, content := pair[0], pair[1]
			fields.findOrAdd(name).add(entryIndex, content)
			if depth > 1 && areObjects([]string{content}) {
				fields.addPaths(entryIndex, name+".", content, depth-1)
			}
		}
	}
	return fields
}

// isNameTaken reports whether a piece already has the name. A part that the user didn't name doesn't count,
// because nameParts renames it later.
func (d *reading) isNameTaken(name string) bool {
	for _, p := range slices.Concat(d.parts, d.fields) {
		keepsName := p.isNamedByUser || !p.isPart()
		if keepsName && p.name == name {
			return true
		}
	}
	return false
}

// isUsableFieldName reports whether the generated file can refer to a field.
func isUsableFieldName(name string) bool {
	if name == "" || len(name) > sample.MaxFieldBytes {
		return false
	}
	return utf8.ValidString(name) && !strings.Contains(name, unreachable)
}

// addNote adds a comment to print below the mapping. All readings of a selection start with the same slice of
// notes, so it appends to a copy.
func (d *reading) addNote(note string) {
	d.notes = append(slices.Clip(d.notes), note)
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

// nameParts names the placeholders that the user didn't name. preferred returns candidates, best first.
func (d *reading) nameParts(usedFields []*piece, preferred func(part *piece) []string) {
	taken := d.reservedNames(usedFields)
	for _, part := range d.parts {
		if part.isNamedByUser {
			continue
		}
		candidates := lists.Filter(preferred(part), plainName.MatchString)
		candidates = append(candidates, "key_part")
		part.name = text.FirstFree(taken, candidates...)
		taken = append(taken, part.name)
	}
}

// reservedNames returns the names that nameParts must avoid. A placeholder shadows a field of the same name, so
// they include the built-in fields and the used ones.
func (d *reading) reservedNames(usedFields []*piece) []string {
	names := []string{"value", "score", "member", "position"}
	names = append(names, namesOf(usedFields)...)
	for _, part := range d.parts {
		if part.isNamedByUser {
			names = append(names, part.name)
		}
	}
	if d.source == rows.Stream {
		names = append(names, "id")
	}
	return names
}
