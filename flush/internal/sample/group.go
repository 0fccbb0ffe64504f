package sample

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Group has the keys of one form.
type Group struct {
	Form     string // such as views:*, with Wildcard for the *
	Count    int
	examples []string // the names of its first keys
	Sample   []Key    // the examples, once they are read
}

// groupsByForm holds one group for each form.
type groupsByForm map[string]Group

// add merges g into the group that has the same form.
func (all groupsByForm) add(g Group) {
	existing := all[g.Form]
	all[g.Form] = Group{
		Form:     g.Form,
		Count:    existing.Count + g.Count,
		examples: lists.Head(append(existing.examples, g.examples...), maxExamples),
		Sample:   append(existing.Sample, g.Sample...),
	}
}

// A candidate is a word in a group's form that may be an ID, such as ann in user:ann:score.
type candidate struct {
	widerForm // the segments around the word: "user:" and "score"
	group     Group
	siblings  []Group // group and those that differ only in the word, such as user:bob:score, largest first
}

// segment returns the segment that holds the word: "ann:".
func (c candidate) segment() string {
	rest := strings.TrimPrefix(c.group.Form, c.before)
	return strings.TrimSuffix(rest, c.after)
}

// mergeGroups replaces each word that isID accepts with a wildcard, and merges the groups that then share a form.
// For example, user:ann and user:bob become user:*. It returns the groups largest first.
func mergeGroups(groups []Group, isID func(candidate) bool) []Group {
	slices.SortFunc(groups, largestFirst)
	for segmentIndex := range MaxParts {
		groups = mergeAtSegment(groups, segmentIndex, isID)
	}
	return groups
}

func largestFirst(a, b Group) int {
	return cmp.Or(b.Count-a.Count, strings.Compare(a.Form, b.Form))
}

// mergeAtSegment is mergeGroups for the words in one segment.
func mergeAtSegment(groups []Group, segmentIndex int, isID func(candidate) bool) []Group {
	merged := make(groupsByForm)
	siblingsByForm := make(map[widerForm][]Group)
	for _, g := range groups {
		if wider, ok := widen(g.Form, segmentIndex); ok {
			siblingsByForm[wider] = append(siblingsByForm[wider], g)
		} else {
			merged.add(g)
		}
	}

	for wider, siblings := range siblingsByForm {
		for _, g := range siblings {
			word := candidate{
				widerForm: wider,
				group:     g,
				siblings:  siblings,
			}
			if isID(word) {
				g.Form = wider.before + wider.wildcard + wider.after
			}
			merged.add(g)
		}
	}
	return slices.SortedFunc(maps.Values(merged), largestFirst)
}

// A widerForm is a form with one segment replaced by a wildcard, such as {"user:", "*:", "score"}.
type widerForm struct{ before, wildcard, after string }

// widen replaces a segment of a form with a wildcard. ok is false if the form has too few segments.
func widen(form string, segmentIndex int) (wider widerForm, ok bool) {
	segments := splitForm(form)
	if segmentIndex >= len(segments) {
		return widerForm{}, false
	}
	return widerForm{
		before:   strings.Join(segments[:segmentIndex], ""),
		wildcard: wildcardSegment(segments[segmentIndex]),
		after:    strings.Join(segments[segmentIndex+1:], ""),
	}, true
}

// splitForm splits a form after each colon, or after its first word if it has no colon: user_ann becomes
// "user_" and "ann".
func splitForm(form string) []string {
	if i := strings.IndexAny(form, "_-./#|"); i >= 0 && !strings.Contains(form, ":") {
		return []string{form[:i+1], form[i+1:]}
	}
	return strings.SplitAfter(form, ":")
}

// wildcardSegment replaces a segment's word with a wildcard, and keeps any trailing colon: "ann:" becomes "*:".
func wildcardSegment(segment string) string {
	if strings.HasSuffix(segment, ":") {
		return Wildcard + ":"
	}
	return Wildcard
}
