package source

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// SCAN accepts only one glob, but a walk can have several patterns. This file builds server-side filters that pass at least
// the keys of all patterns. The caller of Walk does the exact matching.
//
// globOf is for a plain SCAN of the primaries of a cluster. stepArgs is for walk.lua, which scans one server.

// globOf returns a glob for SCAN that matches at least the keys of all the patterns:
//
//	Patterns                          Glob
//	user:{id}:likes                   user:*:likes
//	user:{id}:likes, user:{id}:views  user:*
//	{app}:user:a, {app}:user:b        *:user:*
func globOf(patterns []*rows.Pattern) string {
	if len(patterns) == 1 {
		literals := lists.Map(patterns[0].Literals, script.EscapeGlob)
		return strings.Join(literals, "*")
	}

	if prefix := commonPrefix(patterns, leadingLiteral); prefix != "" {
		return script.EscapeGlob(prefix) + "*"
	}

	infix := commonPrefix(patterns, firstNonEmptyLiteral)
	return "*" + script.EscapeGlob(infix) + "*"
}

// leadingLiteral returns the text before the first placeholder, which may be empty. A pattern's literals are
// the texts around its placeholders: "user:" and ":likes" for user:{id}:likes.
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

// stepArgs returns the arguments of walk.lua after the cursor.
//
// The script limits its work by counting the bytes of the names that SCAN returns. A full glob would also
// spend time on long names that it rejects, which the script can't count. So SCAN matches only the patterns'
// common prefix, and the script filters the names further.
func stepArgs(patterns []*rows.Pattern) []string {
	prefix := commonPrefix(patterns, leadingLiteral)
	glob := script.EscapeGlob(prefix) + "*"

	args := []string{glob, strconv.Itoa(walkStepKeys), strconv.Itoa(walkStepBytes)}
	for _, filter := range nameFilters(patterns, prefix) {
		args = append(args, filter.prefix, filter.infix)
	}
	return args
}

// A nameFilter passes the key names that start with prefix, and contain infix after that. The filter for
// user:{id}:likes has the prefix "user:" and the infix ":likes".
type nameFilter struct {
	prefix string
	infix  string
}

// nameFilters returns the distinct filters of the patterns, in sorted order. If one of them would pass every
// name that starts with scanPrefix, filtering is pointless, and it returns none.
func nameFilters(patterns []*rows.Pattern, scanPrefix string) []nameFilter {
	var filters []nameFilter
	for _, p := range patterns {
		filter := nameFilter{prefix: leadingLiteral(p), infix: longestText(p.Literals[1:])}
		if filter.prefix == scanPrefix && filter.infix == "" {
			return nil
		}
		filters = append(filters, filter)
	}

	slices.SortFunc(filters, func(a, b nameFilter) int {
		return cmp.Or(cmp.Compare(a.prefix, b.prefix), cmp.Compare(a.infix, b.infix))
	})
	return slices.Compact(filters)
}

func longestText(texts []string) string {
	longest := ""
	for _, text := range texts {
		if len(text) > len(longest) {
			longest = text
		}
	}
	return longest
}
