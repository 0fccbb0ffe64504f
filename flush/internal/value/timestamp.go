package value

import (
	"fmt"
	"strings"
	"time"
)

// A timestamp arrives either as a Unix time such as 1700000000 (parseUnix), or as text such as 2023-11-14T22:13:20Z
// (parseRFC3339). The column's Unit selects the parser. Both end in newTimestamp, which checks the range.

// The first and the last second of a Timestamp.
const (
	firstSecond = -62135596800 // 0001-01-01T00:00:00Z
	lastSecond  = 253402300799 // 9999-12-31T23:59:59Z
)

func (t Type) toTimestamp(s string, c *Calendar) (any, error) {
	switch t.Unit {
	case RFC3339:
		return parseRFC3339(c.normalize(s), c)
	case Seconds:
		return t.parseUnix(s, "seconds", 1)
	case Millis:
		return t.parseUnix(s, "milliseconds", 1e3)
	case Micros:
		return t.parseUnix(s, "microseconds", 1e6)
	case Nanos:
		return t.parseUnix(s, "nanoseconds", 1e9)
	}
	return nil, errInvalid(t)
}

// parseRFC3339 reads RFC 3339, and similar texts that programs write. Without a zone, the time is in that of the
// calendar. It does not use the time package, whose RFC 3339 also accepts "1:02:03".
func parseRFC3339(s string, c *Calendar) (any, error) {
	// The first 16 bytes have the fixed layout 2006-01-02T15:04.
	if len(s) < 16 || (s[10] != 'T' && s[10] != 't' && s[10] != ' ') || s[13] != ':' {
		return nil, errTimestamp(s)
	}
	year, month, day, ok := parseDay(s[:10])
	hour, okHour := twoDigits(s[11:13], 23)
	minute, okMinute := twoDigits(s[14:16], 59)
	second, nanos, rest, okSecond := readSecond(s[16:])
	at := time.Date(year, time.Month(month), day, hour, minute, second, 0, time.UTC).Unix()
	offset, okZone := c.readOffset(rest, at)
	switch {
	case !ok || !okHour || !okMinute || !okSecond || !okZone:
		return nil, errTimestamp(s)
	case second == 60:
		return nil, fmt.Errorf("%s has a leap second", quote(s))
	}
	return newTimestamp(s, at-offset, nanos)
}

// readSecond parses the seconds at the start of s, such as ":05" or ":05.123". They are optional, because Java omits
// them when they are zero.
func readSecond(s string) (second int, nanos int64, rest string, ok bool) {
	if s == "" || s[0] != ':' {
		return 0, 0, s, true
	}
	if len(s) < 3 {
		return 0, 0, s, false
	}
	second, okSecond := twoDigits(s[1:3], 60) // allow 60, so that the caller can report a leap second
	nanos, rest, okFraction := readFraction(s[3:])
	return second, nanos, rest, okSecond && okFraction
}

// readFraction reads an optional fraction, down to the nanosecond.
func readFraction(s string) (nanos int64, rest string, ok bool) {
	if s == "" || s[0] != '.' && s[0] != ',' {
		return 0, s, true
	}
	digits, rest := leadingDigits(s[1:])
	for i := range 9 {
		nanos *= 10
		if i < len(digits) {
			nanos += int64(digits[i] - '0')
		}
	}
	return nanos, rest, digits != ""
}

// parseOffset reads the offset from UTC in seconds: +01:00, +0100, +01, Z or UTC, also after a space. The
// name of a region in brackets may follow, as in Java and JavaScript's Temporal.
func parseOffset(s string) (int64, bool) {
	if s == "" {
		return 0, true
	}
	if before, region, named := strings.Cut(s, "["); named && strings.HasSuffix(region, "]") {
		s = before
	}
	s = strings.TrimPrefix(s, " ")
	switch s {
	case "Z", "z", "UTC":
		return 0, true
	case "":
		return 0, false
	}
	var minutes string
	switch {
	case len(s) == len("+01"):
		minutes = "00"
	case len(s) == len("+0100"):
		minutes = s[3:]
	case len(s) == len("+01:00") && s[3] == ':':
		minutes = s[4:]
	default:
		return 0, false
	}
	hour, okHour := twoDigits(s[1:3], 23)
	minute, okMinute := twoDigits(minutes, 59)
	offset := int64(hour*3600 + minute*60)
	if s[0] == '-' {
		offset = -offset
	}
	return offset, okHour && okMinute && (s[0] == '+' || s[0] == '-')
}

// newTimestamp checks the range of a time and truncates it to microseconds. nanos is never negative, so times before 1970 are
// also rounded down. s is the original input, for the error message.
func newTimestamp(s string, seconds, nanos int64) (any, error) {
	if seconds < firstSecond || seconds > lastSecond {
		return nil, errYears(s)
	}
	return time.Unix(seconds, nanos/1000*1000).UTC(), nil
}

func errYears(s string) error { return fmt.Errorf("%s is not within the years 1 to 9999", quote(s)) }

func errTimestamp(s string) error {
	return fmt.Errorf("%s is not a timestamp such as 2006-01-02T15:04:05Z", quote(s))
}
