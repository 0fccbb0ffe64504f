package draft

import (
	"encoding/json"
	"maps"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

const (
	maxFields     = 150    // a hash with more names has ids as its fields
	maxFieldBytes = 200    // of a field's name
	maxPaths      = 2000   // further ones are ignored
	maxDepth      = 3      // of a path into JSON
	mirrorLimit   = 10_000 // the default of flush.Mapping.Limit
)

// findPieces finds the source, the parts and the fields.
func (d *draft) findPieces() error {
	var keyNames, names, values []string
	for _, k := range d.keys {
		keyNames = append(keyNames, k.Name)
		for pair := range slices.Chunk(k.Pairs, 2) {
			names, values = append(names, pair[0]), append(values, pair[1])
		}
	}
	d.addParts(d.Keys, keyNames, !d.isGlob)
	if d.needsEach(names) {
		if d.eachNames = d.each; d.each == nil {
			d.eachNames = patternOfNames(names)
		}
		if values = d.keepFitting(names, values); len(values) == 0 {
			return refuse("no field or member of %s fits --each %s: one is %s", show(keyNames[0]), show(d.eachNames.Text), show(strings.Join(names[:min(1, len(names))], "")))
		}
		d.addParts(d.eachNames, names, d.each != nil)
	} else if d.each != nil {
		return refuse("--each is for hashes, sets and sorted sets, and %s is a %s: leave it out", show(keyNames[0]), d.source)
	}
	d.addFields(names, values)
	switch {
	case len(d.parts) == 0 && (d.source == rows.String || d.source == rows.JSON):
		return refuse("%s is one string, and has no id that finds a row: write a * for the id in --keys", show(keyNames[0]))
	case len(d.fields) == 0 && d.source != rows.Set:
		return refuse("%s has no field that a column can take: let the application write some data first", show(keyNames[0]))
	case d.column != "" && !d.hasOneValue():
		return refuse("--column is for keys with one value or score, and %s is a %s: leave it out", show(keyNames[0]), d.source)
	}
	return nil
}

// needsEach reports whether every field or member is a row that stays.
func (d *draft) needsEach(names []string) bool {
	isForced := d.each != nil || d.Keys.IsFixed()
	switch d.source {
	case rows.Hash:
		distinct := slices.Compact(slices.Sorted(slices.Values(names)))
		return isForced || len(distinct) > maxFields || literalsAroundIDs(names) != nil
	case rows.Set, rows.SortedSet:
		return isForced || !d.isNew || d.exceedsMirrorLimit()
	}
	return false
}

func (d *draft) exceedsMirrorLimit() bool {
	return slices.ContainsFunc(d.keys, func(k Key) bool { return k.Size > mirrorLimit })
}

// hasOneValue reports whether the value of a row has no name in Redis.
func (d *draft) hasOneValue() bool {
	return !d.isJSON && (d.source == rows.String || d.source == rows.SortedSet || d.source == rows.List || (d.source == rows.Hash && d.eachNames != nil))
}

func (d *draft) addParts(p *rows.Pattern, texts []string, isNamed bool) {
	for i, name := range p.Parts {
		part := &piece{name: name, isNamed: isNamed}
		if before := words(p.Literals[i]); len(before) > 0 {
			part.hint = before[len(before)-1]
		}
		for _, text := range texts {
			if values, fits := p.Match(text); fits {
				part.values = append(part.values, values[i])
			}
		}
		d.parts = append(d.parts, part)
	}
}

// keepFitting returns the values whose names fit the pattern of each.
func (d *draft) keepFitting(names, values []string) (fitting []string) {
	for i, name := range names {
		if _, fits := d.eachNames.Match(name); fits {
			fitting = append(fitting, values[i])
		} else if len(fitting) == i {
			d.note("Names such as %s do not fit the pattern of each, and get no row.", show(name))
		}
	}
	return fitting
}

var (
	idOrWord = regexp.MustCompile(`[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\d|[\pL\d.@+-]+`)
	wholeID  = regexp.MustCompile(`^(?:\d+|\d{4}-\d\d-\d\d|[0-9a-f-]{36})$`)
)

// literalsAroundIDs returns the text around the ids that most names have in common, as in post_7 or 7::42, or nil.
func literalsAroundIDs(names []string) []string {
	counts := make(map[string]int)
	for _, name := range names {
		if len(name) > maxFieldBytes || !utf8.ValidString(name) || strings.Contains(name, "\x00") {
			continue
		}
		form := idOrWord.ReplaceAllStringFunc(name, func(word string) string { return wholeID.ReplaceAllString(word, "\x00") })
		if counts[form]++; form != name && !strings.Contains(form, "\x00\x00") && counts[form] > len(names)/2 {
			return strings.Split(form, "\x00")
		}
	}
	return nil
}

func patternOfNames(names []string) *rows.Pattern {
	literals := literalsAroundIDs(names)
	if literals == nil {
		literals = []string{"", ""}
	}
	p, _ := rows.ParseItemPattern(joinPattern(literals, nil), false) // its braces are doubled, and no two parts touch
	return p
}

func (d *draft) addFields(names, values []string) {
	fields := make(fieldSet)
	canBeJSON := d.source == rows.String || (d.source == rows.Hash && d.eachNames != nil)
	switch {
	case canBeJSON && d.column == "" && fields.addDocuments(values, d.isNew):
		if d.isJSON = true; d.source == rows.String {
			d.source = rows.JSON
		}
	case d.source == rows.SortedSet:
		d.fields = []*piece{{name: "score", values: values}}
	case d.hasOneValue():
		d.fields = []*piece{{name: "value", values: values}}
	case d.source != rows.Set:
		for i, name := range names {
			fields.add(name, values[i])
		}
	}
	if d.eachNames == nil && (d.source == rows.Set || d.source == rows.SortedSet) {
		d.fields = slices.Insert(d.fields, 0, &piece{name: "member", values: names})
	}
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		isTaken := slices.ContainsFunc(d.parts, func(p *piece) bool { return p.isNamed && p.name == name })
		switch {
		case name == "" || len(name) > maxFieldBytes || !utf8.ValidString(name) || strings.Contains(name, "\x00"):
			d.note("The field %s is left out: a file can't name it.", show(strings.TrimSuffix(name, unreachable)))
		case isTaken || (d.source == rows.Stream && name == "id"):
			d.note("The field %s is left out: in a mapping, that name means the id of the key or entry.", show(name))
		case len(d.fields) >= maxFields && d.isNew:
			d.note("The field %s is left out: there are too many.", show(name))
		default:
			d.fields = append(d.fields, fields[name])
		}
	}
}

// unreachable ends the name of a field that no path leads to, so that it is reported and left out.
const unreachable = "\x00"

// A fieldSet has fields by their names.
type fieldSet map[string]*piece

func (s fieldSet) add(name string, values ...string) *piece {
	if s[name] == nil && len(s) == maxPaths {
		return &piece{}
	}
	if s[name] == nil {
		s[name] = &piece{name: name}
	}
	s[name].values = append(s[name].values, values...)
	return s[name]
}

// addDocuments adds the paths of the values if all are JSON objects, and reports whether there were any.
func (s fieldSet) addDocuments(values []string, onlyTopLevel bool) bool {
	if slices.ContainsFunc(values, func(v string) bool { return !strings.HasPrefix(v, "{") || !(isCut(v) || json.Valid([]byte(v))) }) {
		return false
	}
	depth := maxDepth
	if onlyTopLevel {
		depth = 1
	}
	for _, v := range values {
		s.addPaths("", v, depth)
	}
	return len(s) > 0
}

// addPaths adds the members of an object, as far as its text goes. A path can't have a name with a dot.
func (s fieldSet) addPaths(prefix, object string, depth int) {
	members := json.NewDecoder(strings.NewReader(object))
	_, _ = members.Token() // the brace
	for members.More() {
		token, _ := members.Token()
		name, isName := token.(string)
		var raw json.RawMessage
		if !isName || members.Decode(&raw) != nil {
			return
		}
		var text string
		switch {
		case strings.Contains(name, "."):
			s.add(prefix + name + unreachable)
		case string(raw) == "null":
			s.add(prefix + name)
		case json.Unmarshal(raw, &text) == nil:
			s.add(prefix+name, text).isText = true
		default:
			s.add(prefix+name, string(raw))
			if raw[0] == '{' && depth > 1 {
				s.addPaths(prefix+name+".", string(raw), depth-1)
			}
		}
	}
}
