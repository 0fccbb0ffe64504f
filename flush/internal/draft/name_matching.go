package draft

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// This file matches names in Redis to the names of columns, such as views to view_count.
//
// A plain suffix is a last word that normally leaves the meaning of a name unchanged: "total", "at", or one of the
// count suffixes "count", "cnt" and "num".

// How closely two names agree, from least to most.
const (
	otherName  = iota
	withSuffix // views and view_count
	otherStyle // viewCount and view_count, or view and views
	sameName
)

// compareNames rates how closely two names match, from otherName to sameName.
func compareNames(a, b string) int {
	if a == b {
		return sameName
	}

	short := lists.Map(words(a), singular)
	long := lists.Map(words(b), singular)
	if len(short) > len(long) {
		short, long = long, short
	}
	switch {
	case len(short) == 0:
		return otherName
	case haveSameLetters(short, long):
		return otherStyle
	case differInCountSuffix(short, long):
		return withSuffix
	case addsPlainSuffix(short, long):
		// rating is a score, whereas rating_count is how many scores there are. Only the plural, ratings, matches it.
		eitherIsPlural := strings.HasSuffix(a, "s") || strings.HasSuffix(b, "s")
		if endsWithOneOf(short, stateWords) && !eitherIsPlural {
			return otherName
		}
		return withSuffix
	default:
		return otherName
	}
}

// haveSameLetters compares two names without their word boundaries, so that page_view equals pageview.
func haveSameLetters(a, b []string) bool { return strings.Join(a, "") == strings.Join(b, "") }

// differInCountSuffix reports whether two names count the same thing, as view_count and view_cnt do.
func differInCountSuffix(a, b []string) bool {
	if !endsWithOneOf(a, countSuffixes) || !endsWithOneOf(b, countSuffixes) {
		return false
	}
	counted := dropLastWord(a)
	return len(counted) > 0 && slices.Equal(counted, dropLastWord(b))
}

// addsPlainSuffix reports whether long is short followed by a plain suffix, as with view and view_count.
func addsPlainSuffix(short, long []string) bool {
	return endsWithOneOf(long, plainSuffixes) && haveSameLetters(short, dropLastWord(long))
}

// areEquivalentNames reports whether two names differ at most in naming style, plurals and a plain suffix.
func areEquivalentNames(a, b string) bool { return compareNames(a, b) != otherName }

// closestTo returns the columns that best match a name, ignoring naming style and simple suffixes.
func closestTo(name string, columns []tableColumn) []tableColumn {
	equivalent := lists.Filter(columns, func(c tableColumn) bool { return areEquivalentNames(name, c.Name) })
	byCloseness := func(c tableColumn) []int { return []int{compareNames(name, c.Name)} }
	return lists.Best(equivalent, byCloseness)
}

// frameworkPrefix matches the key prefixes that Django (":1:") and Laravel ("myapp_database_") add.
var frameworkPrefix = regexp.MustCompile(`^(\S*:1:|[^:]*[_-]database[_-])`)

// namedByPattern returns the columns whose name appears in a pattern: articles.views for article:*:views. It returns
// none if the pattern has an extra word that may change the meaning, as in daily:views:*.
func namedByPattern(literals []string, t *table) []tableColumn {
	unprefixed := frameworkPrefix.ReplaceAllString(strings.Join(literals, " "), "")
	patternWords := words(unprefixed)
	neutral := listNeutralWords(t)
	columns := listNonIDColumns(t)

	// Try each run of consecutive words as the column name, starting from the end of the pattern.
	for end := len(patternWords); end > 0; end-- {
		for start := range end {
			otherWords := slices.Concat(patternWords[:start], patternWords[end:])
			extraWords := without(lists.Map(otherWords, singular), neutral)
			if len(extraWords) > 0 {
				continue
			}

			name := strings.Join(patternWords[start:end], "_")
			if named := closestTo(name, columns); len(named) > 0 {
				return named
			}
		}
	}
	return nil
}

// listNeutralWords returns the words that don't change what a pattern means. For a table articles with a column
// author_id, they are "article", "author", and the generic "stat" and "counter".
func listNeutralWords(t *table) []string {
	owners := lists.Map(columnNames(t.columns), ownerOf)
	generic := stems("stats counters")
	return slices.Concat(t.words, generic, owners)
}

func listNonIDColumns(t *table) []tableColumn {
	return lists.Filter(t.columns, func(c tableColumn) bool {
		return !isReference(c.Name) && !t.isInUniqueIndex(c.Name)
	})
}
