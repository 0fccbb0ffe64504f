package source

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// SCAN accepts only one glob, but a walk can have several patterns. This file builds server-side filters that pass at least
// the keys of all patterns. The caller of Walk does the exact matching.

// globOf returns a pattern for SCAN that matches at least the keys of all the patterns. For example, it combines
// user:*:likes and user:*:views into user:*.
func globOf(patterns []*rows.Pattern) string {
	literals := patterns[0].Literals
	if len(patterns) > 1 {
		literals = []string{commonPrefix(patterns, leadingLiteral), ""}
		if literals[0] == "" {
			literals = []string{"", commonPrefix(patterns, firstNonEmptyLiteral), ""}
		}
	}
	return strings.Join(lists.Map(literals, script.EscapeGlob), "*")
}

func leadingLiteral(p *rows.Pattern) string { return p.Literals[0] }

func firstNonEmptyLiteral(p *rows.Pattern) string { return cmp.Or(p.Literals...) }

// commonPrefix returns the longest common prefix of textOf over all patterns.
func commonPrefix(patterns []*rows.Pattern, textOf func(*rows.Pattern) string) string {
	prefix := textOf(patterns[0])
	for _, p := range patterns[1:] {
		for !strings.HasPrefix(textOf(p), prefix) {
			prefix = prefix[:len(prefix)-1]
		}
	}
	return prefix
}

// stepArgs returns the arguments of walk.lua after the cursor. SCAN is given only the patterns' common prefix, because
// the cost of a full glob would grow with the length of keys that the script never sees, and so can't account for.
//
// The script then filters the names, with one filter per pattern: its prefix and the longest literal after that. For
// user:*:likes, SCAN matches user:* and the filter is {"user:", ":likes"}.
func stepArgs(patterns []*rows.Pattern) []string {
	prefix := commonPrefix(patterns, leadingLiteral)
	args := []string{script.EscapeGlob(prefix) + "*", strconv.Itoa(walkStepKeys), strconv.Itoa(walkStepBytes)}
	var filters [][]string
	for _, p := range patterns {
		longest := ""
		for _, literal := range p.Literals[1:] {
			if len(literal) > len(longest) {
				longest = literal
			}
		}
		if p.Literals[0] == prefix && longest == "" { // all keys that match the glob are wanted
			return args
		}
		filters = append(filters, []string{p.Literals[0], longest})
	}
	slices.SortFunc(filters, slices.Compare)
	filters = slices.CompactFunc(filters, slices.Equal)
	return append(args, slices.Concat(filters...)...)
}
