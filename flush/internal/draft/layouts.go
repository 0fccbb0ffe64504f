package draft

import (
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
)

// This file lists the ways to turn the sampled Redis keys into rows:
//
//  1. selectKeys keeps the keys of one Redis type.
//  2. splitByColumns divides them among several mappings if their names refer to different columns.
//  3. listLayouts lists what a row could be for each mapping: a whole key, a field, a member or a JSON object.

// A layout is one way to split the Redis keys of a selection into entries and pieces.
type layout struct {
	names  pattern // matches field or member names; set if each of them becomes a row
	values pattern // splits a value such as 7|42 into parts; unset if values are used whole
	isJSON bool    // each entry is a JSON object, and its fields are paths into it
	path   string  // the path of a JSON array whose elements become the rows, or ""
}

// listLayouts returns the ways to read a selection, the most likely first. A new table takes the first.
func listLayouts(s selection, r *Request, t *table) (layouts []layout) {
	for _, names := range listNamePatterns(s, r.As, t) {
		payloads := listPayloads(s, names, r.As, t)
		layouts = append(layouts, listJSONLayouts(s, names, payloads, r, t)...)
		layouts = append(layouts, layout{names: names})

		hasElements := s.source == rows.List || (s.source == rows.Hash && names.isSet())
		if !hasElements || areObjects(payloads) || r.mapsWholeValue() {
			continue
		}
		// For 7|42, the literals are "", "|" and "", so literals[1] is the first separator.
		if literals := sample.LiteralsBetweenParts(payloads); literals != nil && hasNumberPart(payloads[0], literals[1]) {
			layouts = append(layouts, layout{names: names, values: valuePattern(literals)})
		}
	}
	if t == nil {
		return layouts[:1]
	}
	return layouts
}

// listPayloads returns the strings that may hold several values, as in {"id":7,"views":42} or 7|42.
func listPayloads(s selection, names pattern, as Meaning, t *table) []string {
	copiesToNewTable := !as.takes() && t == nil
	switch {
	case s.hasMembers() && names.isSet():
		return sample.ListNames(s.chosen)
	case s.source == rows.String,
		s.source == rows.List && !copiesToNewTable,
		s.source == rows.Hash && names.isSet():
		return sample.ListValues(s.chosen)
	}
	return nil
}

// listJSONLayouts returns the layouts with one row per JSON object, or per element of an array in the payloads.
func listJSONLayouts(s selection, names pattern, payloads []string, r *Request, t *table) (layouts []layout) {
	if t == nil && r.mapsWholeValue() {
		return nil
	}
	if areObjects(payloads) {
		asJSON := layout{isJSON: true}
		if !s.hasMembers() { // a member is the JSON itself, and has no other name
			asJSON.names = names
		}
		layouts = append(layouts, asJSON)
	}
	supportsPath := s.source == rows.String || s.source == rows.List
	if t != nil && supportsPath && !r.mapsWholeValue() {
		for _, path := range listArrays(payloads) {
			layouts = append(layouts, layout{isJSON: true, path: path})
		}
	}
	return layouts
}

// hasNumberPart reports whether splitting the text yields a number, as with 7|42. The numbers in a timestamp don't
// count.
func hasNumberPart(text, separator string) bool {
	return !dayAndTime.MatchString(text) && slices.ContainsFunc(strings.Split(text, separator), digitsOnly.MatchString)
}

// listNamePatterns returns the patterns that the fields or members may have. The zero value reads a key as a whole.
func listNamePatterns(s selection, as Meaning, t *table) (patterns []pattern) {
	var wholeKey pattern
	// A mirror treats a set as a whole and needs no pattern for its members. It requires a placeholder in the key pattern
	// (IsFixed means that there is none), and limits the size of the set.
	isLarge := slices.ContainsFunc(s.chosen, func(k sample.Key) bool { return k.Size > mirrorLimit })
	canMirrorSet := s.hasMembers() && t == nil && !s.keys.IsFixed() && !isLarge && as.copies()
	switch {
	case s.each.isSet():
		return []pattern{s.each}
	case s.source != rows.Hash && !s.hasMembers():
		return []pattern{wholeKey}
	case canMirrorSet:
		return []pattern{wholeKey}
	}
	names := sample.ListNames(s.chosen)
	aroundIDs := sample.LiteralsAroundIDs(names, sample.IDOrWord)
	aroundDigits := sample.LiteralsAroundIDs(names, sample.Digits)
	wholeName := []string{"", ""} // one placeholder with no text around it
	for _, literals := range [][]string{aroundIDs, wholeName, sample.LiteralsBetweenParts(names), aroundDigits} {
		if literals != nil && !slices.ContainsFunc(patterns, func(p pattern) bool { return slices.Equal(p.Literals, literals) }) {
			patterns = append(patterns, namePattern(literals))
		}
	}
	hasDashedIDs := aroundDigits != nil && strings.HasSuffix(aroundDigits[0], "-") // such as post-7
	hasIDs := aroundIDs != nil || hasDashedIDs || len(lists.Distinct(names)) > maxFields
	// A hash is either a collection with one row per field, or an object with one row in all (wholeKey). IDs in the field
	// names or a single Redis key suggest a collection. Fields named after columns suggest an object.
	switch {
	case s.hasMembers(), t == nil && (hasIDs || s.keys.IsFixed()):
		return patterns
	case hasIDs, s.keys.IsFixed():
		return append(patterns, wholeKey)
	case t != nil && slices.ContainsFunc(names, func(name string) bool { return len(closestTo(name, t.columns)) > 0 }):
		return []pattern{wholeKey}
	}
	return slices.Insert(patterns, 0, wholeKey)
}
