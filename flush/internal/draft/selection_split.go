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
