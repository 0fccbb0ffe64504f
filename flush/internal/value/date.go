package value

import (
	"fmt"
	"time"
)

// toDate parses a date such as 2006-01-02. It also accepts "2006-01-02 00:00:00", which programs write when they hold a
// date as a time, and a month such as 2006-01, which means its first day. example is the format to show in the error.
func toDate(s, example string) (any, error) {
	day := s
	if len(s) == len("2006-01-02 00:00:00") && (s[10:] == " 00:00:00" || s[10:] == "T00:00:00") {
		day = s[:10]
	}
	if len(s) == len("2006-01") {
		day = s + "-01"
	}
	year, _, _, ok := parseDay(day)
	if !ok || year == 0 {
		return nil, fmt.Errorf("%s is not a date such as %s", quote(s), example)
	}
	return day, nil
}

// parseDay reads a day that exists. The year can be 0, because the time zone can move the time
// to the year 1.
func parseDay(s string) (year, month, day int, ok bool) {
	if len(s) != 10 || s[4] != '-' || s[7] != '-' {
		return 0, 0, 0, false
	}
	century, okCentury := twoDigits(s[0:2], 99)
	rest, okYear := twoDigits(s[2:4], 99)
	month, okMonth := twoDigits(s[5:7], 12)
	day, okDay := twoDigits(s[8:10], 31)
	year = 100*century + rest
	ok = okCentury && okYear && okMonth && okDay && month >= 1 && day >= 1 && day <= daysIn(year, month)
	return year, month, day, ok
}

// daysIn returns how many days a month has: the last one is the day before the next month.
func daysIn(year, month int) int {
	return time.Date(year, time.Month(month)+1, 0, 0, 0, 0, 0, time.UTC).Day()
}

// twoDigits parses the first two bytes of s as a number, and reports whether they are digits and within the limit.
func twoDigits(s string, limit int) (int, bool) {
	if s[0] < '0' || s[0] > '9' || s[1] < '0' || s[1] > '9' {
		return 0, false
	}
	n := int(s[0]-'0')*10 + int(s[1]-'0')
	return n, n <= limit
}

// addDashes returns a day such as 20261225 as 2026-12-25, and other texts unchanged.
func addDashes(s string) string {
	if len(s) != len("20060102") {
		return s
	}
	day := s[:4] + "-" + s[4:6] + "-" + s[6:]
	if _, _, _, ok := parseDay(day); !ok {
		return s
	}
	return day
}

// isCompactDate reports whether s is a valid date without dashes, such as 20261225.
func isCompactDate(s string) bool { return addDashes(s) != s }
