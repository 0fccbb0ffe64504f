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

// A selectionSplit divides a selection into subsets, each under a label that may name a column:
//
//	Split by           Example           Label     The subset's pattern
//	Redis key          article:7:views   views     keys = article:*:views
//	field or member    7:views           *:views   each = *:views
type selectionSplit map[string]selection

// splitByColumns returns one selection for each column of t that the names of the Redis keys, fields or members refer
// to. It returns just s if they refer to none, if there is no table, or if --column has already chosen the column.
func splitByColumns(s selection, r *Request, t *table) []selection {
	if t == nil || r.hasColumnFlag() {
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
			matched[i].isOneOfSeveralMappings = len(matched) > 1
		}
		if len(unmatched) > 0 {
			// The note concerns the whole split, so only the first mapping prints it.
			matched[0].notes = append(slices.Clip(s.notes), describeUnmatchedNames(unmatched))
		}
		return matched
	}
	return []selection{s}
}

// listSplits returns the ways to split a selection, in the order to try them.
func listSplits(s selection) []selectionSplit {
	var splits []selectionSplit
	if len(s.keys.Parts) > 1 { // a split uses up one placeholder, and another must remain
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

// listNameForms returns the distinct field or member names, with sample.Wildcard in place of their IDs. The names
// 7:views, 8:views and 7:likes have two such forms: *:views and *:likes.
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
		label := sample.GlobOf(form)
		textAroundIDs := strings.Split(form, sample.Wildcard)

		subset := s
		subset.each = namePattern(textAroundIDs)
		split[label] = subset
	}
	return split
}

// matchSplitToColumns returns the subsets of s that each name a different column, and the labels of the rest.
func matchSplitToColumns(s selection, split selectionSplit, as Meaning, t *table) ([]selection, []string) {
	var matched []selection
	var unmatched []string
	isColumnUsed := make(map[string]bool)
	for _, label := range slices.Sorted(maps.Keys(split)) {
		columnName, ok := findColumnForLabel(s, label, as, t)
		if !ok || isColumnUsed[columnName] {
			unmatched = append(unmatched, label)
			continue
		}
		isColumnUsed[columnName] = true

		subset := split[label]
		subset.column = columnName
		matched = append(matched, subset)
	}
	return matched, unmatched
}

// findColumnForLabel returns the only numeric column that a label refers to, such as view_count for "views".
func findColumnForLabel(s selection, label string, as Meaning, t *table) (string, bool) {
	// keep_keys resets flushed counters to 0. That works for numbers that add up, but not for a price or a rating.
	isLikePriceOrRating := isStateName(label)
	if isLikePriceOrRating && s.keepsKeys(as) {
		return "", false
	}

	matchingColumns := namedByPattern([]string{label}, t)
	numeric := lists.Filter(matchingColumns, isPlainNumber)
	if len(numeric) != 1 {
		return "", false
	}
	return numeric[0].Name, true
}

func describeUnmatchedNames(names []string) string {
	quoted := quoteAll(lists.Head(names, maxOffers))
	return fmt.Sprintf("Names containing %s are not mapped, because they match no suitable numeric column.", quoted)
}
