package draft

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file lists the ways to turn the sampled Redis keys into rows:
//
//  1. selectKeys keeps the keys of one Redis type.
//  2. splitByColumns divides them among several mappings if their names refer to different columns.
//  3. listLayouts lists what a row could be for each mapping: a whole key, a field, a member or a JSON object.

// A selection holds the sampled Redis keys for one mapping.
type selection struct {
	keys           pattern      // matches the names of the Redis keys
	each           pattern      // matches field or member names; set only by --each or listSplits
	chosen         []sample.Key // the sampled Redis keys, which all have the same type
	source         string       // the mapping's "source" setting
	isQuoted       bool         // the application JSON-encodes its strings
	isOneOfSeveral bool         // other mappings have other keys or names of the sample
	column         string       // the column that distinguishes this selection from the others, or ""
	notes          []string
}

// selectKeys keeps the Redis keys of the most common type, and checks that the flags apply to them.
func selectKeys(r *Request, sampled *sample.Sample, t *table) (selection, error) {
	s := selection{keys: r.keyPattern, each: r.eachPattern}
	byType := make(map[string][]sample.Key)
	for _, k := range sampled.Keys {
		byType[k.Type] = append(byType[k.Type], k)
		if len(byType[k.Type]) > len(s.chosen) {
			s.chosen = byType[k.Type]
			s.source = k.Type
		}
	}
	if sampled.Stray != "" {
		s.notes = append(s.notes, fmt.Sprintf("Keys such as %s are skipped, because a placeholder doesn't match a colon.", quote(sampled.Stray)))
	}
	s.chosen, s.isQuoted = sample.RemoveQuotes(s.chosen)
	example := quote(s.chosen[0].Name)
	_, isKnown := rows.ShapeOf(s.source)
	switch library := sample.FindLibrary(s.chosen); {
	case !isKnown:
		return s, refuse("%s has the unsupported type %s: only strings, hashes, sets, sorted sets, lists and streams can be flushed", example, quote(s.source))
	case library != "" && r.As.takes():
		return s, refuse("keys such as %s belong to %s, which would lose data if a flush job consumed them", example, library)
	case s.chosen[0].IsHyperLogLog():
		limitation := example + " is a HyperLogLog, which a flush job can't count: store the result of PFCOUNT in a separate Redis key"
		canStoreBytes := t == nil || slices.ContainsFunc(t.columns, func(c tableColumn) bool { return c.Type.Kind == value.Bytes })
		if !r.As.copies() || !canStoreBytes {
			return s, refuse("%s", limitation)
		}
		s.notes = append(s.notes, limitation+". This mapping copies the raw bytes.")
		return s, nil
	}
	if err := checkFlags(r, s); err != nil {
		return s, err
	}
	return s, nil
}

// checkFlags rejects flags that don't apply to the selected Redis keys.
func checkFlags(r *Request, s selection) error {
	example := quote(s.chosen[0].Name)
	switch {
	case s.each.isSet() && (s.isSequence() || s.source == rows.String):
		return refuse("--each applies only to hashes, sets and sorted sets, but %s is a %s", example, s.source).
			suggest(r.Options, "", func(o *Options) { o.Each = "" })
	case s.isSequence() && r.As == Totals:
		return refuse("--as totals doesn't apply to %s, which is a %s: use --as queue if your old job removes the entries that it writes, or --as copy if it leaves them", example, s.source)
	case s.source == rows.Set && r.As.counts():
		return refuse("--as %s doesn't apply to %s, which is a set: use --as queue if your old job removes the members that it writes, or --as copy if it leaves them\n"+
			"A mapping can't write the size of a set. For that, store the result of SCARD in a separate Redis key.", r.As, example)
	case r.Group != "" && (s.source != rows.Stream || !r.As.takes()):
		return refuse("--group applies only to a stream with --as queue or --as increments").suggest(r.Options, "", func(o *Options) { o.Group = "" })
	case r.Group != "" && r.Group != noGroup && !slices.Contains(listGroups(s.chosen), r.Group):
		return refuse("%s has no consumer group %s", example, quote(r.Group)).suggest(r.Options, "", func(o *Options) { o.Group = "" })
	}
	return nil
}

func (s selection) isSequence() bool { return s.chosen[0].IsSequence() }

func (s selection) hasMembers() bool { return s.source == rows.Set || s.source == rows.SortedSet }

func (s selection) expires() bool {
	return slices.ContainsFunc(s.chosen, func(k sample.Key) bool { return k.Expires })
}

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

// splitByColumns returns one selection per column that the names refer to, as with article:7:views and article:7:likes,
// or the fields 7:views and 7:likes. Otherwise it returns just s.
func splitByColumns(s selection, r *Request, t *table) []selection {
	if t == nil || r.mapsWholeValue() {
		return []selection{s}
	}
	for _, byName := range listSplits(s) {
		var perColumn []selection
		var taken, others []string
		for _, name := range slices.Sorted(maps.Keys(byName)) {
			named := lists.Filter(namedByPattern([]string{name}, t), isPlainNumber)
			// Counters in a framework's cache get the keep_keys setting, which allows only numbers that add up.
			isState := s.keepsKeys(r.As) && isStateName(name)
			if len(named) != 1 || isState || slices.Contains(taken, named[0].Name) {
				others = append(others, name)
			} else {
				perColumn = append(perColumn, byName[name])
				taken = append(taken, named[0].Name)
			}
		}
		// One match among several unmatched names is too little to conclude that the names refer to columns.
		if len(perColumn) == 0 || len(perColumn) == 1 && len(others) > 1 {
			continue
		}
		for i := range perColumn {
			perColumn[i].isOneOfSeveral = len(perColumn) > 1
			perColumn[i].column = taken[i]
		}
		if others != nil {
			note := fmt.Sprintf("Names containing %s are not mapped, because they match no suitable numeric column.", quoteAll(lists.Head(others, maxOffers)))
			perColumn[0].notes = append(slices.Clip(s.notes), note)
		}
		return perColumn
	}
	return []selection{s}
}

// listSplits returns the ways to split a selection: by the values of each part, and by the forms of the fields or
// members. A form is a name with wildcards for its IDs, such as *:views for 7:views. Each split is indexed by those
// values or forms.
func listSplits(s selection) (splits []map[string]selection) {
	if len(s.keys.Parts) > 1 {
		for i := range s.keys.Parts {
			splits = append(splits, splitByPart(s, i))
		}
	}
	if s.each.isSet() || (s.source != rows.Hash && s.source != rows.SortedSet) {
		return splits
	}
	var forms []string
	for _, name := range sample.ListNames(s.chosen) {
		if form := sample.FormOfName(name, sample.IDOrWord); form != "" {
			forms = append(forms, form)
		}
	}
	forms = lists.Distinct(forms)
	if len(forms) < 2 {
		return splits
	}
	byForm := make(map[string]selection)
	for _, form := range forms {
		s.each = namePattern(strings.Split(form, sample.Wildcard))
		byForm[sample.GlobOf(form)] = s
	}
	return append(splits, byForm)
}

// splitByPart groups the Redis keys by the value of their i-th part.
func splitByPart(s selection, i int) map[string]selection {
	byWord := make(map[string]selection)
	for _, k := range s.chosen {
		parts, ok := s.keys.Match(k.Name)
		if !ok || !utf8.ValidString(parts[i]) {
			continue
		}
		word := parts[i]
		subset := s
		subset.chosen = append(byWord[word].chosen, k)
		subset.keys = s.keys.withLiteral(i, word)
		byWord[word] = subset
	}
	return byWord
}
