package value

import (
	"regexp"
	"strings"
)

// MayBeTotal reports whether a column could hold a running total. Columns named like foreign keys are excluded.
func MayBeTotal(column string, t Type) bool {
	return t.Kind.IsNumber() && !isNamedLikeForeignKey(column)
}

func isNamedLikeForeignKey(column string) bool {
	return strings.HasSuffix(strings.ToLower(column), "_id") || strings.HasSuffix(column, "Id")
}

var latestValueName = regexp.MustCompile(`^[lL]ast[_A-Z]|[a-z]At$|(?i:_at|_ts|timestamp)$`)

// IsNamedLikeLatestValue reports whether a column's name, such as last_seen or updated_at, suggests that it isn't a counter.
func IsNamedLikeLatestValue(column string) bool { return latestValueName.MatchString(column) }

var (
	timeName = regexp.MustCompile(`(^|_)(at|time|timestamp|datetime|ts|seen|created|updated|modified|added|joined)$` +
		`|^last_(\w+ed|login|visit|active)$`)
	dayName = regexp.MustCompile(`(^|_)(day|date|on)$`)
)

// KindOfName returns Timestamp for a column such as created_at, Date for one such as due_date, and otherwise Text.
func KindOfName(snakeCase string) Kind {
	switch {
	case timeName.MatchString(snakeCase):
		return Timestamp
	case dayName.MatchString(snakeCase):
		return Date
	}
	return Text
}
