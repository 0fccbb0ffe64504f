package draft

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	maxFields   = 150    // if hashes have more distinct field names, the names are assumed to be IDs
	maxPaths    = 2000   // fields and JSON paths beyond this number are ignored
	maxDepth    = 3      // how many levels of nested JSON are read
	maxEntries  = 2000   // how many entries are used from the whole sample
	mirrorLimit = 10_000 // the most elements in a mirrored Redis key, by default (flush.Mapping.Limit)
)

// An entry is what becomes one row.
type entry struct {
	key    string   // the name of the Redis key
	name   string   // the field name, member, position or stream entry ID, if any
	value  string   // the string, field value, score or element, if any
	fields []string // alternating names and values, for a whole hash or a stream entry
	outer  string   // the enclosing JSON document, if the value is an array element
}

func (e entry) describe() string { return strings.TrimSpace(e.key + " " + e.name) }

// An origin says where in Redis a piece is.
type origin int

const (
	partOfKeyName   origin = iota // a part of the key's name
	partOfEntryName               // a part of the name of a field, or of a member
	partOfValue                   // a part of a value
	wholeValue                    // a whole value, member or score
	elementID                     // the position in a list, or the ID of a stream's entry
	namedField                    // a field, or a path
)

// A piece is a possible source for a column, with its sampled values. It is a field, a whole value, or a part: the text
// that a placeholder matches, such as the 7 in views:7.
type piece struct {
	name    string
	origin  origin
	values  []string
	entries []int // values[i] comes from reading.entries[entries[i]]

	// These are set only for parts. The examples are for app:device-{id}.
	wordBefore    string // the preceding word ("device"), or ""
	prefix        string // the text since the last colon ("device-")
	isNamedByUser bool   // the user named the placeholder

	// These are set only for JSON paths.
	hasNull      bool // the value is null in some entry
	isJSONString bool // the value is a JSON string in some entry

	inferred value.Kind // caches the result of the kind method
}

func (p *piece) isField() bool { return p.origin == namedField }

func (p *piece) isPartOfName() bool { return p.origin == partOfKeyName || p.origin == partOfEntryName }

func (p *piece) isPart() bool { return p.isPartOfName() || p.origin == partOfValue }

// hasWordPrefix reports whether a part shares its segment with a word, as in device-{id}.
func (p *piece) hasWordPrefix() bool { return len(words(p.prefix)) > 0 }

func (p *piece) add(entry int, value string) {
	p.entries = append(p.entries, entry)
	p.values = append(p.values, value)
}

// envelope matches JSON path prefixes that carry no meaning, such as the "data." in data.title.
var envelope = regexp.MustCompile(`^(\$\.)?((data|payload)\.)?`)

// plainName returns the name of a field without its envelope.
func (p *piece) plainName() string {
	return envelope.ReplaceAllString(p.name, "")
}

// overlaps reports whether two pieces are the same, or one is inside the other.
func (p *piece) overlaps(other *piece) bool {
	isInside := p.name == rows.WholeField || strings.HasPrefix(p.name, other.name+".") || strings.HasPrefix(other.name, p.name+".")
	return p == other || p.isField() && other.isField() && isInside
}

// describe names a piece for people, with one of its values.
func (p *piece) describe() string {
	switch {
	case p.name == rows.WholeField:
		return "the whole value as JSON"
	case len(p.values) == 0:
		return "field " + quote(p.name) + ", which is null in the sample"
	case p.isField():
		return fmt.Sprintf("field %s, such as %s", quote(p.name), quote(p.values[0]))
	case p.origin == elementID && p.name == "id":
		return "the stream entry ID, such as " + quote(p.values[0])
	case p.hasWordPrefix():
		return fmt.Sprintf("values such as %s, without the prefix %s", quote(p.values[0]), quote(p.prefix))
	}
	return "values such as " + quote(p.values[0])
}

// A reading holds the entries and pieces that result from applying a layout to the sampled keys.
type reading struct {
	selection
	layout
	entries []entry
	parts   []*piece // the parts of the keys, names and values patterns, in that order
	fields  []*piece // the fields and unnamed values
	whole   *piece   // all fields as JSON, or nil
}

// applyLayout finds the entries of a layout, and their parts and fields.
func applyLayout(s selection, l layout, r *Request, t *table) (*reading, error) {
	d := &reading{selection: s, layout: l}
	example := quote(s.chosen[0].Name)
	d.addEntries()
	if len(d.entries) == 0 && d.names.isSet() {
		return nil, refuse("no field or member of %s matches --each %s: their names look like %s", example, quote(r.Each), quoteAll(lists.Head(s.chosen[0].Pairs, 1))).
			suggest(r.Options, "", func(o *Options) { o.Each = "" })
	}
	d.addParts(d.keys, partOfKeyName, func(e entry) string { return e.key })
	d.addParts(d.names, partOfEntryName, func(e entry) string { return e.name })
	d.addParts(d.values, partOfValue, func(e entry) string { return e.value })
	if d.isJSON && d.source == rows.String {
		d.source = rows.JSON
	}
	isForNewTable := t == nil
	d.addBuiltInFields(r.As)
	d.addNamedFields(isForNewTable)
	if !isForNewTable && (d.isJSON || d.hasFields()) {
		d.whole = &piece{name: rows.WholeField, origin: namedField}
		for n, e := range d.entries {
			d.whole.add(n, d.encodeEntry(e))
		}
	}
	isString := d.source == rows.String || d.source == rows.JSON
	needsID := isForNewTable && r.As != Queue && (isString || r.As == Increments)
	hasDataInParts := d.source == rows.Set || d.values.isSet()
	switch {
	case needsID && len(d.parts) == 0:
		return nil, refuse("%s has no ID to identify a row: put a * in place of the ID in --keys", example)
	case len(d.entries) == 0, len(d.fields) == 0 && !hasDataInParts:
		return nil, refuse("%s has no fields that can be mapped: run init again after the application has written some data", example)
	case r.mapsWholeValue() && !d.hasOneValue() && d.whole == nil:
		return nil, refuse("--column applies only to entries with a single value or score, but %s is a %s", example, d.source).
			suggest(r.Options, "", func(o *Options) { o.Column = "" })
	}
	return d, nil
}

// literals returns the texts around the parts of the names.
func (d *reading) literals() []string {
	if !d.names.isSet() {
		return d.keys.Literals
	}
	return slices.Concat(d.keys.Literals, d.names.Literals)
}

// keyWords returns the words in the literals, in the singular.
func (d *reading) keyWords() []string { return stems(strings.Join(d.literals(), " ")) }

// addEntries splits the Redis keys into entries, skipping names that don't match the layout's pattern.
func (d *reading) addEntries() {
	maxPerKey := max(maxEntries/len(d.chosen), 1)
	for _, k := range d.chosen {
		first := len(d.entries)
		// Each pair is a name and a value, such as a field and its value or a member and its score.
		for pair := range slices.Chunk(k.Pairs, 2) {
			e := entry{key: k.Name, name: pair[0], value: pair[1]}
			switch {
			case d.source == rows.Stream && pair[0] == "": // this pair starts a stream entry, and holds its ID
				e = entry{key: k.Name, name: pair[1]}
			case d.hasFields(): // the pair is a field of the current entry
				if len(d.entries) == first { // the first field of a hash starts its entry
					d.entries = append(d.entries, entry{key: k.Name})
				}
				last := &d.entries[len(d.entries)-1]
				last.fields = append(last.fields, pair...)
				continue
			case d.source == rows.List:
				e.name = strconv.Itoa(len(d.entries) - first)
			case d.names.isSet() && !d.names.matches(e.name):
				continue
			}
			// Streams are exempt from the limit, because the fields of a skipped entry would be added to the previous one.
			if len(d.entries)-first < maxPerKey || d.source == rows.Stream {
				d.entries = append(d.entries, expand(e, d.path)...)
			}
		}
	}
}

// hasOneValue reports whether each entry has a single, unnamed value.
func (d *reading) hasOneValue() bool {
	if d.isJSON || d.values.isSet() {
		return false
	}
	if d.source == rows.Hash {
		return d.names.isSet()
	}
	return d.source == rows.String || d.source == rows.SortedSet || d.source == rows.List
}

// hasRowPerElement reports whether each field, member, list element or JSON array element becomes a row.
func (d *reading) hasRowPerElement() bool {
	return d.names.isSet() || d.source == rows.List || d.path != ""
}

// hasFields reports whether each entry is a list of fields: a stream entry, or a whole hash.
func (d *reading) hasFields() bool {
	return d.source == rows.Stream || (d.source == rows.Hash && !d.names.isSet())
}

// soleValue returns the value or score of a reading that has one value. It is the last field, because it follows
// "position" or "member", and such a reading has no named fields.
func (d *reading) soleValue() *piece { return d.fields[len(d.fields)-1] }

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

// addField adds a piece that every entry has.
func (d *reading) addField(name string, from origin, textOf func(entry) string) {
	field := &piece{name: name, origin: from}
	for n, e := range d.entries {
		field.add(n, textOf(e))
	}
	d.fields = append(d.fields, field)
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

func namesOf(pieces []*piece) []string {
	return lists.Map(pieces, func(p *piece) string { return p.name })
}
