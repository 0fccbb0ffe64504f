package draft

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file infers meaning from English names: that views matches view_count, that user_id refers to a user, or that
// created_at holds a time.

// The words in these two lists can be evidence, so adding one may enable a line without asking the user.
var (
	plainSuffixes     = append(stems("total at"), countSuffixes...) // they leave the meaning of a name as it is
	monotonicCounters = append(stems("clicks impressions downloads plays pulls"), views...)
)

// The words in these lists only raise a question, or put its options in order.
var (
	countSuffixes = stems("count cnt num")
	views         = stems("views pageviews pv visits hits")
	fillers       = append(stems("id"), plainSuffixes...)
	timeWords     = stems("at time timestamp ts date datetime seen created updated modified")
	periods       = stems("day date hour week month year period bucket")
	milestones    = stems("deleted removed archived revoked verified confirmed banned locked canceled cancelled expires published")
	states        = stems("avg average mean percent ratio per last latest current first min status state type version level code " +
		"price rate rating score rank position progress priority limit")
	actions = stems("action op operation deleted removed")
	peaks   = stems("max peak best highest highscore longest")
)

// stems returns the words of a name in the singular. Numbers are left out.
func stems(name string) []string {
	return lists.Map(lists.Filter(words(name), func(w string) bool { return strings.Trim(w, "0123456789") != "" }), singular)
}

func hasAny(list, others []string) bool {
	return slices.ContainsFunc(others, func(word string) bool { return slices.Contains(list, word) })
}

func without(list, others []string) []string {
	return lists.Filter(list, func(word string) bool { return !slices.Contains(others, word) })
}

func lastOf(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[len(list)-1]
}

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

// isCountName reports whether a name is a plural or has a count suffix, and isn't a state: likes, but not
// last_likes.
func isCountName(name string) bool {
	all := stems(name)
	last := lastOf(words(name))
	if slices.Contains([]string{"count", "cnt", "num", "total", "sum"}, last) {
		all = all[:max(0, len(all)-2)] // ignore the counted word too: rating is a state, but rating_count is a count
	} else if singular(last) == last && !slices.Contains(monotonicCounters, last) {
		return false
	}
	return !hasAny(states, all) && !hasAny(peaks, all)
}

// isStateName reports whether a name suggests a number that can't be added up, such as a price or a rating.
func isStateName(name string) bool { return hasAny(states, stems(name)) && !isCountName(name) }

// ownerOf returns the entity that a foreign key column refers to, such as "user" for user_id, or "" for other columns.
func ownerOf(column string) string {
	s := stems(column)
	switch {
	case len(s) > 1 && slices.Contains([]string{"id", "uuid"}, lastOf(s)):
		return s[len(s)-2]
	case slices.Equal(s, []string{"uid"}):
		return "user"
	}
	return ""
}

// isReference reports whether a column is named like a foreign key.
func isReference(column string) bool { return ownerOf(column) != "" }

// isPlainNumber reports whether a column has numbers that are neither IDs nor times.
func isPlainNumber(c tableColumn) bool {
	isNumeric := c.Type.Kind == anyKind || c.Type.Kind.IsNumber()
	isID := isReference(c.Name) || foldName(c.Name) == "id"
	return isNumeric && !isID && !slices.Contains(timeWords, lastOf(words(c.Name)))
}

// isTime reports whether a column holds timestamps, even if it is declared as text.
func isTime(c tableColumn) bool {
	isText := c.Type.Kind == anyKind || c.Type.Kind == value.Text
	return c.Type.Kind == value.Timestamp || isText && !isDay(c) && slices.Contains(timeWords, lastOf(stems(c.Name)))
}

// isDay reports whether a column holds dates, even if it is declared as text.
func isDay(c tableColumn) bool {
	isText := c.Type.Kind == anyKind || c.Type.Kind == value.Text
	return c.Type.Kind == value.Date || isText && slices.Contains([]string{"day", "date", "on"}, lastOf(words(c.Name)))
}

// isRowTimestamp reports whether a column looks like created_at or updated_at.
func isRowTimestamp(c tableColumn) bool {
	return isTime(c) && (isUpdateTime(c) || hasAny(stems("created create inserted"), stems(c.Name)))
}

func isUpdateTime(c tableColumn) bool {
	return hasAny(stems("updated update modified"), stems(c.Name))
}

var (
	wordBorder = regexp.MustCompile(`([\p{Ll}\d])(\p{Lu})`) // the "wC" in viewCount
	word       = regexp.MustCompile(`[\pL\d]+`)
	plainName  = regexp.MustCompile(`^[A-Za-z_]\w{0,62}$`) // an ASCII identifier of up to 63 bytes
)

// words returns the words of a name in lower case: those of viewCount are view and count.
func words(name string) []string {
	return word.FindAllString(strings.ToLower(wordBorder.ReplaceAllString(name, "$1 $2")), -1)
}

// foldName normalizes case and separators.
func foldName(name string) string { return strings.Join(words(name), "") }

// snakeCase returns a name that every database accepts, with room for a suffix, or "".
func snakeCase(name string) string {
	const maxBytes = 55 // PostgreSQL allows 63
	// MySQL allows no character above U+FFFF in a name. U+FFFF isn't a letter, so clamping turns them into word
	// separators.
	const maxRune = 0xffff
	name = strings.Map(func(r rune) rune { return min(r, maxRune) }, name)
	name = strings.Join(words(name), "_")
	return strings.ToValidUTF8(name[:min(len(name), maxBytes)], "")
}

// singular strips a plural ending. The result isn't always correct English, which doesn't matter when both sides of a
// comparison go through this function.
func singular(name string) string {
	if stem, found := strings.CutSuffix(name, "ies"); found {
		return stem + "y"
	}
	if strings.HasSuffix(name, "ss") || strings.HasSuffix(name, "us") {
		return name
	}
	return strings.TrimSuffix(name, "s")
}
