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
)

// One pattern can match data for several columns, and each column then needs its own mapping. For example,
// article:*:* matches article:7:views and article:7:likes, and one hash may have the fields 7:views and 7:likes.
//
// A selection holds the sampled Redis keys for one mapping, with a pattern for their names (keys) and an optional one
// for their field or member names (each). Splitting it narrows one of these patterns, for example to article:*:views.

// A selectionSplit divides a selection into subsets. It is indexed by the text that tells them apart, such as
// "views" and "likes".
type selectionSplit map[string]selection

// splitByColumns returns one selection for each column of t that the names of the Redis keys, fields or members refer
// to. It returns just s if they refer to none, if there is no table, or if --column has already chosen the column.
func splitByColumns(s selection, r *Request, t *table) []selection {
	if t == nil || r.mapsWholeValue() {
		return []selection{s}
	}

	for _, split := range listSplits(s) {
		matched, unmatched := matchSplitToColumns(s, split, r.As, t)

		// One match among several unmatched names is too little to conclude that the names refer to columns.
		isLoneMatch := len(matched) == 1 && len(unmatched) > 1
		if len(matched) == 0 || isLoneMatch {
			continue
		}

		for i := range matched {
			matched[i].isOneOfSeveral = len(matched) > 1
		}
		if len(unmatched) > 0 {
			// The note concerns the whole split, so only the first mapping prints it.
			matched[0].notes = append(slices.Clip(s.notes), describeUnmatchedNames(unmatched))
		}
		return matched
	}
	return []selection{s}
}

// listSplits returns the ways to split a selection. It can be split by any placeholder in the pattern of its Redis
// keys, provided that another placeholder remains. Unless the user has specified --each, it can also be split by the
// forms of its field or member names, such as *:views and *:likes.
func listSplits(s selection) []selectionSplit {
	var splits []selectionSplit
	if len(s.keys.Parts) > 1 {
		for i := range s.keys.Parts {
			splits = append(splits, splitByPart(s, i))
		}
	}

	hasNamedValues := s.source == rows.Hash || s.source == rows.SortedSet
	if hasNamedValues && !s.each.isSet() {
		if forms := listNameForms(s); len(forms) > 1 {
			splits = append(splits, splitByForm(s, forms))
		}
	}
	return splits
}

// splitByPart groups the Redis keys by the word that fills their i-th placeholder. For article:*:* and i = 1, the
// subset "views" gets the pattern article:*:views and the Redis keys that match it.
func splitByPart(s selection, i int) selectionSplit {
	split := make(selectionSplit)
	for _, redisKey := range s.redisKeys {
		parts, ok := s.keys.Match(redisKey.Name)
		if !ok || !utf8.ValidString(parts[i]) {
			continue
		}
		word := parts[i]

		subset, exists := split[word]
		if !exists {
			subset = s
			subset.keys = s.keys.withLiteral(i, word)
			subset.redisKeys = nil
		}
		subset.redisKeys = append(subset.redisKeys, redisKey)
		split[word] = subset
	}
	return split
}

// listNameForms returns the distinct forms of the field or member names. A form is a name with wildcards for
// its IDs, such as *:views for 7:views.
func listNameForms(s selection) []string {
	var forms []string
	for _, name := range sample.ListNames(s.redisKeys) {
		if form := sample.FormOfName(name, sample.IDOrWord); form != "" {
			forms = append(forms, form)
		}
	}
	return lists.Distinct(forms)
}

// splitByForm gives each subset all of the Redis keys, but only the fields or members of one form.
func splitByForm(s selection, forms []string) selectionSplit {
	split := make(selectionSplit)
	for _, form := range forms {
		subset := s
		subset.each = namePattern(strings.Split(form, sample.Wildcard))
		split[sample.GlobOf(form)] = subset
	}
	return split
}

// matchSplitToColumns returns the subsets of s that each name a different column, and the names of the rest.
func matchSplitToColumns(s selection, split selectionSplit, as Meaning, t *table) ([]selection, []string) {
	var matched []selection
	var unmatched []string
	isColumnUsed := make(map[string]bool)
	for _, name := range slices.Sorted(maps.Keys(split)) {
		columnName, ok := findColumnForSubset(s, name, as, t)
		if !ok || isColumnUsed[columnName] {
			unmatched = append(unmatched, name)
			continue
		}
		isColumnUsed[columnName] = true

		subset := split[name]
		subset.column = columnName
		matched = append(matched, subset)
	}
	return matched, unmatched
}

// findColumnForSubset returns the only numeric column that a subset's name refers to.
func findColumnForSubset(s selection, name string, as Meaning, t *table) (string, bool) {
	// A web framework may fail if a counter disappears from its cache, so such keys are drafted with keep_keys.
	// That setting only works for numbers that add up: views do, but a rating or a price doesn't.
	mustAddUp := s.keepsKeys(as)
	if mustAddUp && isStateName(name) {
		return "", false
	}

	named := namedByPattern([]string{name}, t)
	numeric := lists.Filter(named, isPlainNumber)
	if len(numeric) != 1 {
		return "", false
	}
	return numeric[0].Name, true
}

func describeUnmatchedNames(names []string) string {
	quoted := quoteAll(lists.Head(names, maxOffers))
	return fmt.Sprintf("Names containing %s are not mapped, because they match no suitable numeric column.", quoted)
}
