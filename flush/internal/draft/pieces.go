package draft

import (
	"fmt"
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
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

// A piece is a possible source for a column, with its sampled values. It is a field, a whole value, or a
// part: the text that a placeholder matches, such as the 7 in views:7.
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

// add records the piece's value in one entry.
func (p *piece) add(entryIndex int, value string) {
	p.entries = append(p.entries, entryIndex)
	p.values = append(p.values, value)
}

// envelope matches JSON path prefixes that carry no meaning, such as the "data." in data.title.
var envelope = regexp.MustCompile(`^(\$\.)?((data|payload)\.)?`)

// plainName returns the name of a field without its envelope.
func (p *piece) plainName() string {
	return envelope.ReplaceAllString(p.name, "")
}

// overlaps reports whether two pieces are the same, or one is inside the other, as user.id is inside user. The
// whole value (rows.WholeField) contains every field, but is only recognized as p, not as other.
func (p *piece) overlaps(other *piece) bool {
	if p == other {
		return true
	}
	if !p.isField() || !other.isField() {
		return false
	}
	if p.name == rows.WholeField {
		return true
	}
	return strings.HasPrefix(p.name, other.name+".") || strings.HasPrefix(other.name, p.name+".")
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

func namesOf(pieces []*piece) []string {
	return lists.Map(pieces, func(p *piece) string { return p.name })
}
