package sample

import (
	"fmt"
	"regexp"
	"strings"
)

var (
	partWithColons = regexp.MustCompile(`\{[A-Za-z_]\w*\*\}`)
	stars          = regexp.MustCompile(`\*+`)
)

// IsGlob reports whether the user typed a glob (views:*) instead of named placeholders (views:{id}). In a glob,
// braces are literal text, as in a hash tag.
func IsGlob(typed string) bool {
	// Remove the two uses of * that aren't wildcards: it is a separator in {a}*{b}, and in {id*} it lets the
	// placeholder match colons.
	rest := strings.ReplaceAll(typed, "}*{", "}{")
	rest = partWithColons.ReplaceAllString(rest, "")
	return strings.Contains(rest, "*")
}

// GlobToPattern converts a glob to config file syntax: views:* becomes views:{part1}.
func GlobToPattern(typed string) string {
	if !IsGlob(typed) {
		return typed
	}
	return JoinPattern(stars.Split(typed, -1), nil)
}

// JoinPattern returns a pattern in config file syntax, with a placeholder between each two literals. If names is
// nil, they are numbered.
func JoinPattern(literals, names []string) string {
	escapeBraces := strings.NewReplacer("{", "{{", "}", "}}").Replace
	var text strings.Builder
	text.WriteString(escapeBraces(literals[0]))
	for i, literal := range literals[1:] {
		name := fmt.Sprint("part", i+1)
		if names != nil {
			name = names[i]
		}
		text.WriteString("{" + name + "}" + escapeBraces(literal))
	}
	return text.String()
}

// GlobOf converts a form to the syntax of --keys.
func GlobOf(form string) string {
	if !strings.Contains(form, Wildcard) { // escape braces, so that they aren't read as a placeholder
		return strings.NewReplacer("{", "{{", "}", "}}").Replace(form)
	}
	return strings.ReplaceAll(form, Wildcard, "*")
}
