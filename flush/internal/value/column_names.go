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

// KindOfName returns Timestamp for a column such as created_at, Date for one such as due_date, and otherwise Text.
func KindOfName(snakeCase string) Kind {
	lastWord := snakeCase[strings.LastIndex(snakeCase, "_")+1:]
	switch lastWord {
	case "at", "time", "timestamp", "datetime", "ts", "created", "updated", "modified", "seen":
		return Timestamp
	case "day", "date", "on":
		return Date
	}
	return Text
}
