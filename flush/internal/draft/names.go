package draft

import (
	"slices"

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

// isMonotonicName reports whether a column is named after a counter that can't decrease, such as view_count.
func isMonotonicName(column string) bool {
	name := without(stems(column), plainSuffixes)
	return len(name) == 1 && slices.Contains(monotonicCounters, name[0])
}
