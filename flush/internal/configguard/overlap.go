package configguard

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file determines whether two mappings read the same data. It works with examples: "player:{id}" yields
// "player:1", and overlaps any pattern that matches that name. Mappings that read different fields of the
// same hash don't overlap.

// hasSamePatterns reports whether two meanings match the same Redis keys and entry names. The names of the
// placeholders, which are called parts, don't matter: "player:{id}" equals "player:{n}".
func (m *Meaning) hasSamePatterns(other *Meaning) bool {
	return areEquivalent(m.parseKeys(), other.parseKeys()) && areEquivalent(m.parseNames(), other.parseNames())
}

func areEquivalent(a, b *rows.Pattern) bool { return a.Covers(b) && b.Covers(a) }

// sharesKeysWith reports whether both mappings would read the same data from some Redis key.
func (m *Meaning) sharesKeysWith(other Meaning) bool {
	_, found := m.findSharedKey(&other)
	return found
}

// sharesSetWith reports whether both mappings consume the same Redis set in which the application lists its
// changes.
func (m *Meaning) sharesSetWith(other Meaning) bool {
	return m.ChangedSet != "" && m.ChangedSet == other.ChangedSet
}

// findSharedKey returns an example of a Redis key from which both mappings would read the same data.
func (m *Meaning) findSharedKey(other *Meaning) (redisKey string, found bool) {
	if !haveCompatiblePrefixes(m.Keys, other.Keys) {
		return "", false
	}
	typesAreKnown := m.Type != "" && other.Type != ""
	if typesAreKnown && m.Type != other.Type {
		return "", false
	}
	if !m.readsNameOf(other) && !other.readsNameOf(m) {
		return "", false
	}
	return findCommonMatch(m.parseKeys(), other.parseKeys())
}

// haveCompatiblePrefixes reports false if two key patterns can't overlap because they begin differently. It spares most
// pairs of mappings the parsing of their patterns.
func haveCompatiblePrefixes(a, b string) bool {
	for i := range min(len(a), len(b)) {
		if a[i] == '{' || b[i] == '{' {
			return true
		}
		if a[i] != b[i] {
			return false
		}
	}
	return true
}

func patternsOverlap(a, b *rows.Pattern) bool {
	_, found := findCommonMatch(a, b)
	return found
}

// findCommonMatch returns a name that matches both patterns. It tries only one example of each.
func findCommonMatch(a, b *rows.Pattern) (name string, found bool) {
	if example := exampleOf(a); matchesExample(b, example) {
		return example, true
	}
	if example := exampleOf(b); matchesExample(a, example) {
		return example, true
	}
	return "", false
}

// matchesExample is false for the empty example that a corrupt pattern yields.
func matchesExample(p *rows.Pattern, example string) bool {
	_, matches := p.Match(example)
	return matches && example != ""
}

// readsNameOf reports whether m reads any hash field or member that other reads. If other has no fixed list
// of fields, an example name is generated from its pattern.
func (m *Meaning) readsNameOf(other *Meaning) bool {
	// A take mapping can remove more from a hash than its Fields. AlsoTaken lists the rest.
	names := slices.Concat(other.Fields, other.AlsoTaken)
	if names == nil {
		names = []string{exampleOf(other.parseNames())}
	}
	return slices.ContainsFunc(names, m.readsName)
}

// readsName reports whether the mapping reads the hash field or member with the given name. Each part of the
// name must be valid for its column: if id is an integer, the pattern "{id}" reads the field "7" but not
// "total".
func (m *Meaning) readsName(name string) bool {
	if m.Fields != nil {
		return slices.Contains(m.Fields, name)
	}

	parts, matches := m.parseNames().Match(name)
	if !matches {
		return false
	}
	for i, part := range parts {
		if i < len(m.NameTypes) && !isValidPart(part, m.NameTypes[i]) {
			return false
		}
	}
	return true
}

// isValidPart reports whether a part of a name converts to a column type. An unknown type accepts any value.
func isValidPart(part, typeName string) bool {
	if part == samplePart {
		return true
	}
	columnType, err := value.Parse(typeName)
	if err != nil {
		return true
	}

	// Unwrap removes what a serializer added, such as quotes. A non-nil Calendar also accepts dates such as 2026/12/25.
	_, err = columnType.Convert(rows.Unwrap(part), value.Rules{Calendar: &value.Calendar{}})
	return err == nil
}

// withKnownTakenFields returns a copy of m whose AlsoTaken omits the hash fields that it may never consume.
//
// A column that reads "views.today" means either a field of that name, or a path into JSON in the field "views". The
// copy lists "views" only once the mapping has actually read JSON from a field (OpensFields).
func (m *Meaning) withKnownTakenFields() Meaning {
	narrowed := *m
	if !m.OpensFields {
		narrowed.AlsoTaken = slices.DeleteFunc(slices.Clone(m.AlsoTaken), m.hasPathInto)
	}
	return narrowed
}

// hasPathInto reports whether a mapped name looks like a path into hashField, as "views.today" does for "views".
func (m *Meaning) hasPathInto(hashField string) bool {
	pathPrefix := rows.Unwrap(hashField) + "."
	return slices.ContainsFunc(m.Fields, func(field string) bool { return strings.HasPrefix(field, pathPrefix) })
}

// samplePart is the value that exampleOf substitutes for every part of a pattern. It counts as valid for any
// column type.
const samplePart = "1"

// exampleOf returns an example of a name that matches p, such as "player:1" for "player:{id}".
func exampleOf(p *rows.Pattern) string {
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

// parseNames parses the pattern for field or member names. If it is missing or corrupt, the result matches
// every name.
func (m *Meaning) parseNames() *rows.Pattern {
	const isValue = false // patterns for values have different rules for colons
	p, _ := rows.ParseItemPattern(m.Names, isValue)
	return cmp.Or(p, anyName)
}
