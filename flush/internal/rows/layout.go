package rows

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/internal/setting"
)

// A Shape describes one kind of source, such as a hash or a JSON string: its Redis type, and the fields that it offers
// to columns.
type Shape struct {
	Source       string   // its name, such as "json"
	Type         string   // the type of its keys on Redis
	ElementField string   // the field that completes the primary key; "" if a key has one row
	KnownFields  []string // the fields that columns can take; nil means any
}

// The names of the sources. All but JSON are also types on Redis.
const (
	Hash      = "hash"
	String    = "string"
	JSON      = "json"
	Set       = "set"
	List      = "list"
	SortedSet = "zset"
	Stream    = "stream"
)

var shapes = []Shape{
	{Source: Hash, Type: Hash},
	{Source: String, Type: String, KnownFields: []string{"value"}},
	{Source: JSON, Type: String},
	{Source: Set, Type: Set, ElementField: "member", KnownFields: []string{"member"}},
	{Source: List, Type: List, ElementField: "position", KnownFields: []string{"position", "value"}},
	{Source: SortedSet, Type: SortedSet, ElementField: "member", KnownFields: []string{"member", "score"}},
	{Source: Stream, Type: Stream, ElementField: "id"},
}

// ShapeOf returns the shape of a source, or false if no source has this name.
func ShapeOf(source string) (Shape, bool) {
	for _, shape := range shapes {
		if shape.Source == source {
			return shape, true
		}
	}
	return Shape{}, false
}

// IsCollection reports whether the keys are sets, lists or sorted sets, whose rows are replaced together.
func (s *Shape) IsCollection() bool { return s.ElementField != "" && s.Source != Stream }

// RefuseType returns the BadValue for a key of another type.
func (s *Shape) RefuseType(found string) *BadValue {
	return &BadValue{Reason: fmt.Sprintf("the key is a %s, not a %s", found, s.Type)}
}

// offersField reports whether a column can read a field with this name.
func (s *Shape) offersField(field string) bool {
	return s.KnownFields == nil || slices.Contains(s.KnownFields, field)
}

// A Layout describes how a mapping's data is arranged in Redis.
type Layout struct {
	Shape
	Keys    *Pattern
	IsEach  bool     // each field, member or element is an item, and the key is read in pages
	Name    *Pattern // the pattern for hash field names or members; may be nil
	Value   *Pattern // the pattern for each item's payload; may be nil
	IsJSON  bool     // the value is JSON
	IsTaken bool     // the mapping consumes its items (take: true)

	Path        string   // the JSON path of an array or map with one row per element; "" if an item has one row
	ElementName *Pattern // the pattern for the keys of that map; may be nil

	// KeepsKeys says that the taken values are counters, which stay in Redis at 0.
	KeepsKeys bool

	OwnsEntries bool // the rows of entries that are gone are deleted
	OwnerWidth  int  // with OwnsEntries, the number of leading columns that identify a row's Redis key

	// ExactKey means that Redis keys and parent keys correspond one to one. The leading columns then read the key parts,
	// which must be in canonical format, and no other column reads a part.
	ExactKey bool
	Limit    int // the largest number of elements of a collection that is read whole
}

// Kind returns the kind of the items.
func (l *Layout) Kind() string {
	if l.IsEach && l.Type == Hash {
		return Field
	}
	return l.Type
}

// expandsArray reports whether an item produces one row per element of the JSON array or map at Path.
func (l *Layout) expandsArray() bool { return l.Path != "" }

// hasFields reports whether the items have fields or JSON members that the application names.
func (l *Layout) hasFields() bool { return l.IsJSON || l.Kind() == Hash || l.Kind() == Stream }

// patterns returns the key, name and value patterns, indexed by fromKeyPart, fromNamePart and fromValuePart. An unset
// name or value pattern is returned as an empty one.
func (l *Layout) patterns() []*Pattern {
	return []*Pattern{l.Keys, cmp.Or(l.Name, &Pattern{}), cmp.Or(l.Value, &Pattern{})}
}

// checkParts returns an error if two patterns use the same part name.
func (l *Layout) checkParts() error {
	var seen []string
	for _, p := range append(l.patterns(), cmp.Or(l.ElementName, &Pattern{})) {
		for _, part := range p.Parts {
			if slices.Contains(seen, part) {
				return setting.Named("each").Errorf("two patterns have a part {%s}: rename one of them", part)
			}
			seen = append(seen, part)
		}
	}
	return nil
}
