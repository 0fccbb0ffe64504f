package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// This file lists what a row could be for one mapping: a whole Redis key, a field, a member or a JSON object.
// selection.go and selection_split.go have already chosen the mapping's Redis keys.

// A layout is one way to split the Redis keys of a selection into entries and pieces.
type layout struct {
	names  pattern // matches field or member names; set if each of them becomes a row
	values pattern // splits a value such as 7|42 into parts; unset if values are used whole
	isJSON bool    // each entry is a JSON object, and its fields are paths into it
	path   string  // the path of a JSON array whose elements become the rows, or ""
}

// listLayouts returns the ways to read a selection, the most likely first. If the table doesn't exist yet, t is
// nil and only the first is returned.
func listLayouts(s selection, r *Request, t *table) []layout {
	search := layoutSearch{selection: s, request: r, table: t}

	var layouts []layout
	for _, names := range search.namePatterns() {
		// The values may be read as JSON, used whole, or split at a separator.
		payloads := search.payloads(names)
		layouts = append(layouts, search.jsonLayouts(names, payloads)...)
		layouts = append(layouts, layout{names: names})
		if delimited, ok := search.delimitedLayout(names, payloads); ok {
			layouts = append(layouts, delimited)
		}
	}

	if search.isForNewTable() {
		return layouts[:1]
	}
	return layouts
}

// A layoutSearch holds the inputs of listLayouts.
type layoutSearch struct {
	selection
	request *Request
	table   *table
}

func (s layoutSearch) isForNewTable() bool { return s.table == nil }

// wholeRedisKey is the unset name pattern. A layout with it doesn't split a Redis key by field or member names.
var wholeRedisKey pattern

// namePatterns returns the candidates for layout.names, the most likely first.
func (s layoutSearch) namePatterns() []pattern {
	switch {
	case s.each.isSet():
		// The pattern came from --each, or from splitting the sample into several mappings.
		return []pattern{s.each}
	case s.source == rows.Hash:
		return s.hashPatterns()
	case s.hasMembers() && !s.canMirrorSet():
		return guessNamePatterns(sample.ListNames(s.redisKeys))
	}
	return []pattern{wholeRedisKey}
}

// canMirrorSet reports whether the sets can be copied to a new table by a mirror, which reads each set as a
// whole. A mirror requires a placeholder in the pattern of the Redis keys, and limits the size of a set.
func (s layoutSearch) canMirrorSet() bool {
	if !s.isForNewTable() || !s.request.As.copies() {
		return false
	}
	hasPlaceholder := !s.keys.IsFixed()
	isTooLarge := slices.ContainsFunc(s.redisKeys, func(k sample.Key) bool { return k.Size > mirrorLimit })
	return hasPlaceholder && !isTooLarge
}

// hashPatterns returns the name patterns for a hash. A hash is either a collection with one row per field, or
// an object that becomes a single row.
func (s layoutSearch) hashPatterns() []pattern {
	fields := sample.ListNames(s.redisKeys)
	asCollection := guessNamePatterns(fields)
	asObject := []pattern{wholeRedisKey}

	// A single Redis key, or IDs in the field names, suggest a collection.
	if s.keys.IsFixed() || namesContainIDs(fields) {
		if s.isForNewTable() {
			return asCollection
		}
		return slices.Concat(asCollection, asObject)
	}

	if !s.isForNewTable() && anyNameMatchesColumn(fields, s.table) {
		return asObject
	}
	return slices.Concat(asObject, asCollection)
}

// guessNamePatterns returns the distinct patterns that field or member names may have, the most likely first.
func guessNamePatterns(names []string) []pattern {
	// Each guess is the text around the placeholders, such as "post:" and "" for post:7. It is nil if it doesn't fit.
	wholeName := []string{"", ""}
	guesses := [][]string{
		sample.LiteralsAroundIDs(names, sample.IDOrWord),
		wholeName,
		sample.LiteralsBetweenParts(names),
		sample.LiteralsAroundIDs(names, sample.Digits),
	}

	var patterns []pattern
	for _, literals := range guesses {
		isSame := func(p pattern) bool { return slices.Equal(p.Literals, literals) }
		if literals != nil && !slices.ContainsFunc(patterns, isSame) {
			patterns = append(patterns, namePattern(literals))
		}
	}
	return patterns
}

// namesContainIDs reports whether field names look like 7, post:7 or post-7, or are too many for an object.
func namesContainIDs(names []string) bool {
	if sample.LiteralsAroundIDs(names, sample.IDOrWord) != nil {
		return true
	}
	aroundDigits := sample.LiteralsAroundIDs(names, sample.Digits)
	hasDashBeforeDigits := aroundDigits != nil && strings.HasSuffix(aroundDigits[0], "-")
	return hasDashBeforeDigits || len(lists.Distinct(names)) > maxFields
}

func anyNameMatchesColumn(names []string, t *table) bool {
	return slices.ContainsFunc(names, func(name string) bool { return len(closestTo(name, t.columns)) > 0 })
}

// payloads returns the sampled strings that may be split into several columns, such as {"id":7,"views":42} or 7|42.
func (s layoutSearch) payloads(names pattern) []string {
	hasRowPerName := names.isSet()
	copiesToNewTable := !s.request.As.takes() && s.isForNewTable()
	switch {
	case s.hasMembers() && hasRowPerName:
		return sample.ListNames(s.redisKeys) // the members of a set or sorted set
	case s.source == rows.Hash && hasRowPerName,
		s.source == rows.String,
		s.source == rows.List && !copiesToNewTable:
		return sample.ListValues(s.redisKeys)
	default:
		return nil
	}
}

// jsonLayouts returns the layouts with one row per JSON object, or per element of an array in the payloads.
func (s layoutSearch) jsonLayouts(names pattern, payloads []string) []layout {
	if s.isForNewTable() && s.request.hasColumnFlag() {
		return nil
	}

	var layouts []layout
	if areObjects(payloads) {
		perObject := layout{isJSON: true}
		// A member is the JSON itself, so it has no separate name to match.
		if !s.hasMembers() {
			perObject.names = names
		}
		layouts = append(layouts, perObject)
	}

	supportsPath := s.source == rows.String || s.source == rows.List
	if supportsPath && !s.isForNewTable() && !s.request.hasColumnFlag() {
		for _, path := range listArrays(payloads) {
			layouts = append(layouts, layout{isJSON: true, path: path})
		}
	}
	return layouts
}

// delimitedLayout returns the layout that splits list elements or hash values such as 7|42 into parts. A separator
// alone is not enough: the first payload must also have a part that is a number.
func (s layoutSearch) delimitedLayout(names pattern, payloads []string) (layout, bool) {
	hasElements := s.source == rows.List || (s.source == rows.Hash && names.isSet())
	if !hasElements || areObjects(payloads) || s.request.hasColumnFlag() {
		return layout{}, false
	}

	// For 7|42, the literals are "", "|" and "".
	literals := sample.LiteralsBetweenParts(payloads)
	if literals == nil {
		return layout{}, false
	}
	separator := literals[1]
	if !hasNumberPart(payloads[0], separator) {
		return layout{}, false
	}
	return layout{names: names, values: valuePattern(literals)}, true
}

// hasNumberPart reports whether splitting the text yields a number. The numbers in a timestamp don't count.
func hasNumberPart(text, separator string) bool {
	if dayAndTime.MatchString(text) {
		return false
	}
	return slices.ContainsFunc(strings.Split(text, separator), digitsOnly.MatchString)
}
