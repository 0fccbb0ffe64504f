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

// isGlob reports whether the user typed a glob (views:*) instead of named placeholders (views:{id}). In a glob, braces
// are literal text, as in a hash tag. Two uses of * aren't wildcards: {id*} is a placeholder that can match colons, and
// {a}*{b} has * as a separator.
func isGlob(typed string) bool {
	withoutSeparators := strings.ReplaceAll(typed, "}*{", "}{")
	return strings.Contains(partWithColons.ReplaceAllString(withoutSeparators, ""), "*")
}

// globToPattern converts a glob to config file syntax: views:* becomes views:{part1}.
func globToPattern(typed string) string {
	if !isGlob(typed) {
		return typed
	}
	return joinPattern(stars.Split(typed, -1), nil)
}

// namePattern returns the pattern for fields or members that has these literals. Its parts must not be adjacent.
func namePattern(literals []string) pattern {
	const isValue = false
	p, _ := rows.ParseItemPattern(joinPattern(literals, nil), isValue)
	return pattern{Pattern: p}
}

// valuePattern is like namePattern, for values.
func valuePattern(literals []string) pattern {
	const isValue = true
	p, _ := rows.ParseItemPattern(joinPattern(literals, nil), isValue)
	return pattern{Pattern: p}
}

// format returns the pattern in config file syntax, with names[i] for its i-th placeholder. Extra names are ignored.
// If the user chose the same names, the pattern stays as typed.
func (p pattern) format(names []string) string {
	if p.isNamedByUser && slices.Equal(p.Parts, names[:len(p.Parts)]) {
		return p.Text
	}
	return joinPattern(p.Literals, names)
}

// withLiteral returns the key pattern with its i-th placeholder replaced by a word.
func (p pattern) withLiteral(i int, word string) pattern {
	// Placeholder i lies between literals i and i+1, so the three merge into one literal.
	literals := slices.Replace(slices.Clone(p.Literals), i, i+2, p.Literals[i]+word+p.Literals[i+1])
	p.Pattern, _ = rows.ParsePattern(joinPattern(literals, slices.Delete(slices.Clone(p.Parts), i, i+1)))
	return p
}

// isSet reports whether there is a pattern. The zero value stands for none.
func (p pattern) isSet() bool { return p.Pattern != nil }

func (p pattern) matches(text string) bool {
	_, ok := p.Match(text)
	return ok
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
