package sample

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file groups key names in two steps. During the scan, census.add counts each name under its form, which only
// recognizes IDs such as numbers. Afterward, joinWords finds the IDs that are words, and merges user:ann and user:bob
// into user:*.

// The limits of a census.
const (
	maxExamples = 5       // how many key names are kept for each group
	FewWords    = 12      // if more distinct words occur at one position, they are probably IDs
	maxWords    = 200     // how many distinct segments are tracked after one prefix; further ones become wildcards
	maxRoots    = 2000    // replaces maxWords for the first segment, which is seldom an ID
	maxBranches = 100_000 // how many prefixes are tracked in total; after that, keys are ignored
	maxKeyBytes = 1000    // longer key names are ignored
)

// A census groups keys by their forms, in bounded memory.
type census struct {
	groups   map[string]Group
	branches map[string]int // how many different segments follow each prefix of a form
}

func newCensus() census { return census{make(map[string]Group), make(map[string]int)} }

// add counts a key under its form. It ignores keys beyond the census's limits, and those that contain the Wildcard
// byte, which would be mistaken for an ID.
func (c census) add(key string) {
	if len(key) > maxKeyBytes || len(c.branches) > maxBranches || strings.Contains(key, Wildcard) {
		return
	}
	var form string
	for _, segment := range splitForm(FormOfKey(key)) {
		form = c.extend(form, segment)
	}
	c.groups[form] = c.groups[form].mergedWith(form, Group{Count: 1, examples: []string{key}})
}

// extend appends a segment to a prefix, or a wildcard if too many different segments follow that prefix.
func (c census) extend(prefix, segment string) string {
	if _, ok := c.branches[prefix+segment]; ok {
		return prefix + segment
	}
	limit := maxWords
	if prefix == "" {
		limit = maxRoots
	}
	if c.branches[prefix] > limit {
		return prefix + wildcardSegment(segment)
	}
	c.branches[prefix]++
	c.branches[prefix+segment] = 0
	return prefix + segment
}

// code matches a segment such as a country or currency code.
var code = regexp.MustCompile(`^[A-Z]{2,3}:?$`)

// listGroups returns the groups, after merging those that differ only in a word that appears to be an ID.
func (c census) listGroups() []Group {
	return joinWords(slices.Collect(maps.Values(c.groups)), c.isWordAnID)
}

// isWordAnID treats a word as an ID, as in user:ann:score, if many words occur at its position and few keys share it.
// In that example, before is "user:", after is "score", and alike holds the groups of all users, largest first.
func (c census) isWordAnID(g Group, alike []Group, before, after string) bool {
	word := g.Form[len(before) : len(g.Form)-len(after)]
	if len(alike) > 1 && strings.Contains(before, Wildcard) && code.MatchString(word) { // price:7:USD and price:7:EUR
		return true
	}
	if before == "" && c.branches[""] <= maxRoots { // the first segment is seldom an ID
		return false
	}
	threshold := FewWords
	if strings.HasPrefix(after, Wildcard) { // app:views:7 and app:likes:7 are separate patterns
		threshold = 4 * FewWords
	}
	// Beyond maxWords, extend has already merged words, so alike understates their number.
	if len(alike) <= threshold && c.branches[before] <= maxWords {
		return false
	}
	// Even among many IDs, a word with far more keys than the others keeps its own group, such as the word session in
	// app:session:* among app:ann:* and app:bob:*.
	median := alike[len(alike)/2].Count
	return g.Count <= maxExamples || (len(alike) > 1 && g.Count <= FewWords*median)
}
