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
