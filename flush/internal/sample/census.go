package sample

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file groups key names in two steps. During the scan, census.add counts each name under its form, which
// only recognizes IDs such as numbers. Afterward, mergeGroups finds the IDs that are words, and merges
// user:ann and user:bob into user:*.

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
	groups groupsByForm

	// branches counts the distinct segments that follow each prefix of a form. After user:ann and user:bob, the
	// prefix "user:" has two branches, and rootPrefix has one.
	branches map[string]int
}

// rootPrefix is the prefix before a form's first segment.
const rootPrefix = ""

func newCensus() census {
	return census{
		groups:   make(groupsByForm),
		branches: make(map[string]int),
	}
}

// add counts a key under its form. It ignores keys beyond the census's limits, and those that contain the
// Wildcard byte, which would be mistaken for an ID.
func (c census) add(key string) {
	if len(key) > maxKeyBytes || len(c.branches) > maxBranches || strings.Contains(key, Wildcard) {
		return
	}

	form := rootPrefix
	for _, segment := range splitForm(FormOfKey(key)) {
		form = c.addBranch(form, segment)
	}
	c.groups.add(Group{Form: form, Count: 1, examples: []string{key}})
}

// addBranch records that a segment follows a prefix, and returns the extended prefix. If the prefix already
// has too many branches, it is extended by a wildcard instead.
func (c census) addBranch(prefix, segment string) string {
	if _, ok := c.branches[prefix+segment]; ok {
		return prefix + segment
	}

	limit := maxWords
	if prefix == rootPrefix {
		limit = maxRoots
	}
	if c.branches[prefix] > limit {
		return prefix + wildcardSegment(segment)
	}

	c.branches[prefix]++
	c.branches[prefix+segment] = 0
	return prefix + segment
}

// codeSegment matches a segment such as a country or currency code.
var codeSegment = regexp.MustCompile(`^[A-Z]{2,3}:?$`)

// listGroups returns the groups, after merging those that differ only in a word that appears to be an ID.
func (c census) listGroups() []Group {
	return mergeGroups(slices.Collect(maps.Values(c.groups)), c.isWordAnID)
}

// isWordAnID guesses from the key names alone whether a word is an ID, like ann in user:ann:score. The evidence is
// the word's siblings: the groups that differ only in that word, such as user:bob:score, and its own group.
func (c census) isWordAnID(word candidate) bool {
	if word.isCodeAfterID() {
		return true
	}
	// The first segment is seldom an ID, so it takes far more distinct words there.
	if word.before == rootPrefix && c.branches[rootPrefix] <= maxRoots {
		return false
	}
	return c.hasManySiblings(word) && word.hasTypicalKeyCount()
}

// isCodeAfterID recognizes the currencies in price:7:USD and price:7:EUR, where two siblings are enough.
func (c candidate) isCodeAfterID() bool {
	followsID := strings.Contains(c.before, Wildcard)
	return len(c.siblings) > 1 && followsID && codeSegment.MatchString(c.segment())
}

// hasManySiblings reports whether many other words occur in the word's place.
func (c census) hasManySiblings(word candidate) bool {
	// Beyond maxWords, addBranch has already merged words, so the siblings understate their number.
	if c.branches[word.before] > maxWords {
		return true
	}
	// A word before an ID usually names a pattern of its own, as in app:views:7 and app:likes:7.
	if strings.HasPrefix(word.after, Wildcard) {
		return len(word.siblings) > 4*FewWords
	}
	return len(word.siblings) > FewWords
}

// hasTypicalKeyCount reports whether a word has about as many keys as its siblings, or fewer. If app:ann:* and
// app:bob:* have 10 keys each and app:session:* has 5,000, session is probably not another user.
func (c candidate) hasTypicalKeyCount() bool {
	if isTinyGroup := c.group.Count <= maxExamples; isTinyGroup {
		return true
	}
	if len(c.siblings) == 1 {
		return false // there is no other group to compare it with
	}

	const maxRatioToMedian = FewWords
	median := c.siblings[len(c.siblings)/2].Count // the siblings are sorted by their number of keys
	return c.group.Count <= maxRatioToMedian*median
}
