package meaning

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file determines whether two mappings read the same data. It works with examples: "player:{id}" yields "player:1",
// and overlaps any pattern that matches that name. Mappings that read different fields of the same hash don't overlap.

// hasSamePatterns reports whether two meanings match the same Redis keys and entry names. The names of the placeholders,
// which are called parts, don't matter: "player:{id}" equals "player:{n}".
func (m *Meaning) hasSamePatterns(other *Meaning) bool {
	return areEquivalent(m.parseKeys(), other.parseKeys()) && areEquivalent(m.parseNames(), other.parseNames())
}

func areEquivalent(a, b *rows.Pattern) bool { return a.Covers(b) && b.Covers(a) }

func (m *Meaning) sharesKeysWith(other Meaning) bool { return m.findSharedKey(&other) != "" }

// sharesSetWith reports whether both mappings consume the same Redis set in which the application lists its changes.
func (m *Meaning) sharesSetWith(other Meaning) bool {
	return m.ChangedSet != "" && m.ChangedSet == other.ChangedSet
}

// findSharedKey returns an example of a Redis key from which both mappings would read the same data, or "" if it finds
// none.
func (m *Meaning) findSharedKey(other *Meaning) string {
	typesDiffer := m.Type != other.Type && m.Type != "" && other.Type != ""
	if typesDiffer {
		return ""
	}
	if !m.readsNameOf(other) && !other.readsNameOf(m) {
		return ""
	}
	return findSharedName(m.parseKeys(), other.parseKeys())
}

// withoutUnopened returns a copy of m that doesn't claim fields that it may never consume. A column that reads
// "views.today" means either a field of that name, or a path into JSON in the field "views", which is called its
// carrier. The copy omits the carriers from AlsoTaken, unless the mapping has already read (opened) such JSON.
func (m *Meaning) withoutUnopened() *Meaning {
	narrow := *m
	if m.OpensFields {
		return &narrow
	}
	narrow.AlsoTaken = slices.DeleteFunc(slices.Clone(m.AlsoTaken), func(carrier string) bool {
		return slices.ContainsFunc(m.Fields, func(field string) bool { return strings.HasPrefix(field, rows.Unwrap(carrier)+".") })
	})
	return &narrow
}

// readsNameOf reports whether m reads any hash field or member that other reads. If other has no fixed list of fields,
// an example name is generated from its pattern.
func (m *Meaning) readsNameOf(other *Meaning) bool {
	names := slices.Concat(other.Fields, other.AlsoTaken)
	if names == nil {
		names = []string{sampleOf(other.parseNames())}
	}
	return slices.ContainsFunc(names, m.readsName)
}

// readsName reports whether the mapping reads the hash field or member with the given name. Each part of the name must
// be valid for its column: if id is an integer, the pattern "{id}" reads the field "7" but not "total".
func (m *Meaning) readsName(name string) bool {
	if m.Fields != nil {
		return slices.Contains(m.Fields, name)
	}
	parts, matches := m.parseNames().Match(name)
	if !matches {
		return false
	}
	for i := range min(len(parts), len(m.NameTypes)) {
		if parts[i] == samplePart {
			continue
		}
		partType, err := value.Parse(m.NameTypes[i])
		if err != nil {
			continue // a part without a known type accepts any value
		}
		if _, err := partType.Convert(rows.Unwrap(parts[i]), value.Rules{Calendar: &value.Calendar{}}); err != nil {
			return false
		}
	}
	return true
}

// samplePart is the value that sampleOf substitutes for every part of a pattern. It counts as valid for any column
// type.
const samplePart = "1"

// sampleOf returns an example of a name that matches p, such as "player:1" for "player:{id}".
func sampleOf(p *rows.Pattern) string {
	return p.Key(slices.Repeat([]string{samplePart}, len(p.Parts)))
}

// anyName matches every field or member name. It is the default for a mapping without a name pattern.
var anyName, _ = rows.ParsePattern("{name*}")

func (m *Meaning) parseKeys() *rows.Pattern { return parseStoredPattern(m.Keys) }

// parseStoredPattern parses a recorded key pattern. If it is corrupt, the result matches no real key.
func parseStoredPattern(text string) *rows.Pattern {
	p, _ := rows.ParsePattern(text)
	return cmp.Or(p, &rows.Pattern{Literals: []string{""}})
}

// parseNames parses the pattern for field or member names. If it is missing or corrupt, the result matches every name.
func (m *Meaning) parseNames() *rows.Pattern {
	const isValue = false
	p, _ := rows.ParseItemPattern(m.Names, isValue)
	return cmp.Or(p, anyName)
}

// findSharedName returns a name that matches both patterns, or "" if it finds none. It tries only one example of each.
func findSharedName(a, b *rows.Pattern) string {
	sample := sampleOf(a)
	if _, matches := b.Match(sample); matches {
		return sample
	}
	sample = sampleOf(b)
	if _, matches := a.Match(sample); matches {
		return sample
	}
	return ""
}
