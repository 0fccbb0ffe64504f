package draft

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A pattern matches Redis key names, field or member names, or values. Literals and placeholders alternate in
// it, with a possibly empty literal at each end: views:{id} has the Literals "views:" and "", and its Parts
// hold the name "id".
type pattern struct {
	*rows.Pattern
	isNamedByUser bool // the user has named its parts
}

var (
	partWithColons = regexp.MustCompile(`\{[A-Za-z_]\w*\*\}`)
	stars          = regexp.MustCompile(`\*+`)
)

// isGlob reports whether the user typed a glob (views:*) instead of named placeholders (views:{id}). In a glob,
// braces are literal text, as in a hash tag.
func isGlob(typed string) bool {
	// Remove the two uses of * that aren't wildcards: it is a separator in {a}*{b}, and in {id*} it lets the
	// placeholder match colons.
	rest := strings.ReplaceAll(typed, "}*{", "}{")
	rest = partWithColons.ReplaceAllString(rest, "")
	return strings.Contains(rest, "*")
}

// globToPattern converts a glob to config file syntax: views:* becomes views:{part1}.
func globToPattern(typed string) string {
	if !isGlob(typed) {
		return typed
	}
	return joinNumberedPattern(stars.Split(typed, -1))
}

// namePattern returns the pattern for fields or members that has these literals. It ignores parse errors, so the
// caller must avoid adjacent placeholders: only the first and the last literal may be empty.
func namePattern(literals []string) pattern {
	const isValue = false
	p, _ := rows.ParseItemPattern(joinNumberedPattern(literals), isValue)
	return pattern{Pattern: p}
}

// valuePattern is like namePattern, for values.
func valuePattern(literals []string) pattern {
	const isValue = true
	p, _ := rows.ParseItemPattern(joinNumberedPattern(literals), isValue)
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

// withLiteral returns the pattern for Redis keys with its i-th placeholder replaced by a word. For example,
// post:{id}:{stat} becomes post:{id}:views.
func (p pattern) withLiteral(i int, word string) pattern {
	// Placeholder i lies between literals i and i+1, so the three merge into one literal.
	merged := p.Literals[i] + word + p.Literals[i+1]
	literals := slices.Concat(p.Literals[:i], []string{merged}, p.Literals[i+2:])
	names := slices.Concat(p.Parts[:i], p.Parts[i+1:])

	p.Pattern, _ = rows.ParsePattern(joinPattern(literals, names))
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

// joinNumberedPattern is like joinPattern, and names the placeholders part1, part2 and so on.
func joinNumberedPattern(literals []string) string {
	names := make([]string, len(literals)-1)
	for i := range names {
		names[i] = fmt.Sprint("part", i+1)
	}
	return joinPattern(literals, names)
}

// joinPattern returns a pattern in config file syntax, with a named placeholder between each two literals.
func joinPattern(literals, names []string) string {
	escapeBraces := strings.NewReplacer("{", "{{", "}", "}}").Replace
	text := escapeBraces(literals[0])
	for i, literal := range literals[1:] {
		text += "{" + names[i] + "}" + escapeBraces(literal)
	}
	return text
}
