package sample

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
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

// A Group has the keys of one form.
type Group struct {
	Form     string // see forms.go
	Count    int
	examples []string // the names of its first keys
	Sample   []Key    // the examples, once they are read
}

// mergedWith merges two groups into one with the given form.
func (g Group) mergedWith(form string, other Group) Group {
	return Group{
		Form:     form,
		Count:    g.Count + other.Count,
		examples: lists.Head(append(g.examples, other.examples...), maxExamples),
		Sample:   append(g.Sample, other.Sample...),
	}
}

// splitForm splits a form after each colon, or after its first word if it has no colon.
func splitForm(form string) []string {
	if i := strings.IndexAny(form, "_-./#|"); i >= 0 && !strings.Contains(form, ":") {
		return []string{form[:i+1], form[i+1:]}
	}
	return strings.SplitAfter(form, ":")
}

// wildcardSegment replaces a segment's word with a wildcard, and keeps any trailing colon: "ann:" becomes "*:".
func wildcardSegment(segment string) string {
	return Wildcard + segment[len(strings.TrimSuffix(segment, ":")):]
}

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

// joinWords replaces each word that isID accepts with a wildcard, and merges the groups that then share a form. isID
// receives the groups that differ only in that word, and the text around it. Groups are sorted largest first.
func joinWords(groups []Group, isID func(g Group, alike []Group, before, after string) bool) []Group {
	bySize := func(a, b Group) int { return cmp.Or(b.Count-a.Count, strings.Compare(a.Form, b.Form)) }
	slices.SortFunc(groups, bySize)
	for place := range MaxParts {
		// A widerForm is a form with a wildcard in the segment at this place. For user:ann:score and place 1, it is
		// {"user:", "*:", "score"}.
		type widerForm struct{ before, segment, after string }
		byForm := make(map[widerForm][]Group)
		joined := make(map[string]Group)
		for _, g := range groups {
			var wider widerForm // the zero value is for forms that end earlier
			if s := splitForm(g.Form); place < len(s) {
				wider = widerForm{strings.Join(s[:place], ""), wildcardSegment(s[place]), strings.Join(s[place+1:], "")}
			}
			byForm[wider] = append(byForm[wider], g)
		}
		for wider, alike := range byForm {
			for _, g := range alike {
				if wider.segment != "" && isID(g, alike, wider.before, wider.after) {
					g.Form = wider.before + wider.segment + wider.after
				}
				joined[g.Form] = joined[g.Form].mergedWith(g.Form, g)
			}
		}
		groups = slices.SortedFunc(maps.Values(joined), bySize)
	}
	return groups
}
