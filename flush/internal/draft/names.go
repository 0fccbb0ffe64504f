package draft

import (
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// This file infers meaning from English names: that likes is a count, that user_id refers to a user, or that
// created_at holds a time.
//
// Names are compared by their stems, which are their words in lowercase and in the singular: the stems of postViews are
// "post" and "view".

// The words in these lists can be evidence, so adding one may enable a line without asking the user.
var (
	// plainSuffixes don't change what a name means: views_total means views.
	plainSuffixes = append(stems("total at"), countSuffixes...)
	countSuffixes = stems("count cnt num")

	// monotonicCounters never decrease.
	monotonicCounters = append(stems("clicks impressions downloads plays pulls"), views...)
	views             = stems("views pageviews pv visits hits")

	periods = stems("day date hour week month year period bucket")
)

// The words in these lists only raise a question, or put its options in order.
var (
	timeWords = stems("at time timestamp ts date datetime seen created updated modified")
	actions   = stems("action op operation deleted removed")
	peaks     = stems("max peak best highest highscore longest")

	// fillers say nothing about the subject of a name.
	fillers = append(stems("id"), plainSuffixes...)

	// milestones are events in the life of a row, as in deleted_at.
	milestones = stems("deleted removed archived revoked verified confirmed banned locked " +
		"canceled cancelled expires published")

	// stateWords name numbers that can't be added up.
	stateWords = stems("avg average mean percent ratio per last latest current first min status state type " +
		"version level code price rate rating score rank position progress priority limit")
)

// isCountName reports whether a name suggests a number that adds up, such as likes or like_count. A word for a
// state or a peak rules that out, as in last_likes or max_likes.
func isCountName(name string) bool {
	last := lastOf(words(name))
	if slices.Contains([]string{"count", "cnt", "num", "total", "sum"}, last) {
		// Ignore the suffix and the word that it counts: rating is a state, but rating_count is a count.
		withoutSuffix := dropLastWord(stems(name))
		qualifiers := dropLastWord(withoutSuffix)
		return !hasStateOrPeak(qualifiers)
	}

	isPlural := singular(last) != last
	if isPlural || slices.Contains(monotonicCounters, last) {
		return !hasStateOrPeak(stems(name))
	}
	return false
}

func hasStateOrPeak(nameStems []string) bool {
	return hasAny(stateWords, nameStems) || hasAny(peaks, nameStems)
}

// isMonotonicName reports whether a column is named after a counter that can't decrease, such as view_count.
func isMonotonicName(column string) bool {
	counted := without(stems(column), plainSuffixes)
	return len(counted) == 1 && slices.Contains(monotonicCounters, counted[0])
}

// isStateName reports whether a name suggests a number that can't be added up, such as a price or a rating.
func isStateName(name string) bool { return hasAny(stateWords, stems(name)) && !isCountName(name) }

// ownerOf returns the entity that a foreign key column refers to, such as "user" for user_id. It returns "" for
// other columns, including a plain id.
func ownerOf(column string) string {
	nameStems := stems(column)
	switch {
	case endsWithOneOf(nameStems, []string{"id", "uuid"}):
		return lastOf(dropLastWord(nameStems))
	case slices.Equal(nameStems, []string{"uid"}):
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
	return isNumeric && !isID && !endsWithOneOf(words(c.Name), timeWords)
}

// isTime reports whether a column holds timestamps. For a text column, the name decides.
func isTime(c tableColumn) bool {
	if isTextOrUntyped(c) {
		return !isDay(c) && endsWithOneOf(stems(c.Name), timeWords)
	}
	return c.Type.Kind == value.Timestamp
}

// isDay reports whether a column holds dates. For a text column, the name decides.
func isDay(c tableColumn) bool {
	if isTextOrUntyped(c) {
		return endsWithOneOf(words(c.Name), []string{"day", "date", "on"})
	}
	return c.Type.Kind == value.Date
}

func isTextOrUntyped(c tableColumn) bool { return c.Type.Kind == value.Text || c.Type.Kind == anyKind }

// isRowTimestamp reports whether a column looks like created_at or updated_at.
func isRowTimestamp(c tableColumn) bool {
	isCreationTime := hasAny(stems("created create inserted"), stems(c.Name))
	return isTime(c) && (isCreationTime || isUpdateTime(c))
}

func isUpdateTime(c tableColumn) bool {
	return hasAny(stems("updated update modified"), stems(c.Name))
}
