package draft

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A pattern matches Redis key names, field or member names, or values.
type pattern struct {
	*rows.Pattern
	isNamedByUser bool // the user has named its parts
}

var (
	partWithColons = regexp.MustCompile(`\{[A-Za-z_]\w*\*\}`)
	stars          = regexp.MustCompile(`\*+`)
)

// isGlob reports whether a pattern has a * as a wildcard. Its braces are then those of a hash tag. The * in {id*}
// belongs to the part, and that in {a}*{b} is a separator.
func isGlob(typed string) bool {
	return strings.Contains(partWithColons.ReplaceAllString(strings.ReplaceAll(typed, "}*{", "}{"), ""), "*")
}

// numberStars converts a glob to config file syntax, with numbered placeholders.
func numberStars(typed string) string {
	if !isGlob(typed) {
		return typed
	}
	return joinPattern(stars.Split(typed, -1), nil)
}

// namePattern returns the pattern for fields or members that has these literals. Its parts must not be adjacent.
func namePattern(literals []string) pattern {
	p, _ := rows.ParseItemPattern(joinPattern(literals, nil), false)
	return pattern{Pattern: p}
}

// valuePattern is like namePattern, for values.
func valuePattern(literals []string) pattern {
	p, _ := rows.ParseItemPattern(joinPattern(literals, nil), true)
	return pattern{Pattern: p}
}

// format formats the pattern, using the first names for its placeholders.
func (p pattern) format(names []string) string {
	if p.isNamedByUser && slices.Equal(p.Parts, names[:len(p.Parts)]) {
		return p.Text
	}
	return joinPattern(p.Literals, names)
}

// fix returns the key pattern with its i-th placeholder replaced by a word.
func (p pattern) fix(i int, word string) pattern {
	literals := slices.Replace(slices.Clone(p.Literals), i, i+2, p.Literals[i]+word+p.Literals[i+1])
	p.Pattern, _ = rows.ParsePattern(joinPattern(literals, slices.Delete(slices.Clone(p.Parts), i, i+1)))
	return p
}

func (p pattern) fits(text string) bool {
	_, fits := p.Match(text)
	return fits
}

func (p pattern) countParts() int {
	if p.Pattern == nil {
		return 0
	}
	return len(p.Parts)
}

// joinPattern returns the pattern that has these literals. Without names, the parts are numbered.
func joinPattern(literals, names []string) string {
	braces := strings.NewReplacer("{", "{{", "}", "}}")
	text := braces.Replace(literals[0])
	for i, literal := range literals[1:] {
		name := fmt.Sprint("part", i+1)
		if names != nil {
			name = names[i]
		}
		text += "{" + name + "}" + braces.Replace(literal)
	}
	return text
}
