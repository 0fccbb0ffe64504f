package draft

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// How closely two names agree.
const (
	otherName  = iota
	withSuffix // views and view_count
	otherStyle // viewCount and view_count, or view and views
	sameName
)

// compareNames rates how closely two names match. A state is a value that can't be added up, such as a rating.
// Counting it changes its meaning, so rating_count doesn't match rating. It does match the plural, ratings.
func compareNames(a, b string) int {
	short := lists.Map(words(a), singular)
	long := lists.Map(words(b), singular)
	if len(short) > len(long) {
		short, long = long, short
	}
	bothCounts := slices.Contains(countSuffixes, lastOf(short)) && slices.Contains(countSuffixes, lastOf(long))
	isState := slices.Contains(states, lastOf(short)) && !strings.HasSuffix(a, "s") && !strings.HasSuffix(b, "s")
	switch {
	case a == b:
		return sameName
	case len(short) == 0:
		return otherName
	case strings.Join(short, "") == strings.Join(long, ""):
		return otherStyle
	case len(short) > 1 && bothCounts && slices.Equal(short[:len(short)-1], long[:len(long)-1]): // view_count and view_cnt
		return withSuffix
	case slices.Contains(plainSuffixes, lastOf(long)) && !isState && strings.Join(short, "") == strings.Join(long[:len(long)-1], ""):
		return withSuffix // views and view_count
	}
	return otherName
}

// areEquivalentNames reports whether two names differ at most in spelling and a plain suffix.
func areEquivalentNames(a, b string) bool { return compareNames(a, b) != otherName }

// closestTo returns the columns that best match a name, ignoring naming style and simple suffixes.
func closestTo(name string, columns []tableColumn) []tableColumn {
	named := lists.Filter(columns, func(c tableColumn) bool { return areEquivalentNames(name, c.Name) })
	return lists.Best(named, func(c tableColumn) []int { return []int{compareNames(name, c.Name)} })
}

// frameworkPrefix matches the key prefixes that Django (":1:") and Laravel ("myapp_database_") add.
var frameworkPrefix = regexp.MustCompile(`^(\S*:1:|[^:]*[_-]database[_-])`)

// namedByPattern returns the columns named in a pattern, provided that its other words come from the table or its
// foreign keys. So article:*:views names views. Any extra word may change the meaning, as in daily:views:*.
func namedByPattern(literals []string, t *table) []tableColumn {
	neutral := slices.Concat(t.words, stems("stats counters"), lists.Map(columnNames(t.columns), ownerOf))
	columns := lists.Filter(t.columns, func(c tableColumn) bool { return !isReference(c.Name) && !t.isInUniqueIndex(c.Name) })
	patternWords := words(frameworkPrefix.ReplaceAllString(strings.Join(literals, " "), ""))
	// Try each run of consecutive words as the column name, starting from the end of the pattern.
	for end := len(patternWords); end > 0; end-- {
		for start := range end {
			others := lists.Map(slices.Concat(patternWords[:start], patternWords[end:]), singular)
			if named := closestTo(strings.Join(patternWords[start:end], "_"), columns); named != nil && len(without(others, neutral)) == 0 {
				return named
			}
		}
	}
	return nil
}
