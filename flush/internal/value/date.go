package value

import (
	"fmt"
	"strings"
	"time"
)

// toDate converts s to a date such as 2006-01-02. example is the format to suggest if s is invalid.
func toDate(s, example string) (any, error) {
	text := dateOnly(s)
	date, ok := parseDate(text)
	if !ok || date.Year() == 0 {
		return nil, fmt.Errorf("%s is not a date such as %s", quote(s), example)
	}
	return text, nil
}

// dateOnly rewrites two other ways to give a date: a month such as 2006-01 means its first day, and programs
// that hold a date as a time write "2006-01-02 00:00:00". Other input is unchanged.
func dateOnly(s string) string {
	switch len(s) {
	case len("2006-01"):
		return s + "-01"
	case len(time.DateTime):
		if strings.HasSuffix(s, " 00:00:00") || strings.HasSuffix(s, "T00:00:00") {
			return s[:len(time.DateOnly)]
		}
	}
	return s
}

// parseDate parses a date such as 2006-01-02, and checks that it exists. It accepts the year 0, because a
// timestamp's zone can move it into the year 1.
func parseDate(s string) (time.Time, bool) {
	date, err := time.Parse(time.DateOnly, s)
	return date, err == nil
}

// hasDateSeparators reports whether s has separator where 2006-01-02 has dashes. s must have at least 8 bytes.
func hasDateSeparators(s string, separator byte) bool {
	return s[len("2006")] == separator && s[len("2006-01")] == separator
}

// parseDigits parses a fixed-width field of a date or time, such as "07". It reports whether the field has
// only digits and is at most limit.
func parseDigits(field string, limit int) (int, bool) {
	n := 0
	for i := range len(field) {
		if !isDigit(field[i]) {
			return 0, false
		}
		n = 10*n + int(field[i]-'0')
	}
	return n, n <= limit
}

// addDashes returns a day such as 20261225 as 2026-12-25, and other texts unchanged.
func addDashes(s string) string {
	if len(s) != len("20060102") {
		return s
	}
	day := s[:4] + "-" + s[4:6] + "-" + s[6:]
	if _, ok := parseDate(day); !ok {
		return s
	}
	return day
}

// isCompactDate reports whether s is a valid date without dashes, such as 20261225.
func isCompactDate(s string) bool { return addDashes(s) != s }
