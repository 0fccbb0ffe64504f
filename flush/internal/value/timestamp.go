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
	case Seconds, Millis, Micros, Nanos:
		return parseUnix(s, t.Unit)
	}
	return nil, errInvalid(t)
}

// parseRFC3339 parses RFC 3339 and the variants that [Type.Convert] lists. A time without a zone is in the
// calendar's zone. It doesn't use time.Parse, which also accepts a one-digit hour such as "1:02:03".
func parseRFC3339(s string, c *Calendar) (any, error) {
	fields, ok := splitTimestamp(s)
	if !ok {
		return nil, errTimestamp(s)
	}

	wall, isValidTime := fields.parseWallTime()
	nanos, isValidFraction := parseFraction(fields.fraction)
	offset, isValidZone := c.readOffset(fields.zone, wall)
	if !isValidTime || !isValidFraction || !isValidZone {
		return nil, errTimestamp(s)
	}
	if fields.second == "60" {
		return nil, fmt.Errorf("%s has a leap second", quote(s))
	}
	v, err := newTimestamp(s, wall.unix(offset), nanos)
	if at, isTime := v.(time.Time); isTime && fields.zone == "" && c != nil && c.Zone == nil {
		return at.In(assumedUTC), nil
	}
	return v, err
}

// assumedUTC is the location of a time that is in UTC only because neither its text nor its Calendar names a zone.
var assumedUTC = time.FixedZone("UTC", 0)

// LacksOffset reports whether v is a time for which Convert had a Calendar without a zone, and assumed UTC.
func LacksOffset(v any) bool {
	at, isTime := v.(time.Time)
	return isTime && at.Location() == assumedUTC
}

// timestampFields are the unchecked parts of a text such as 2006-01-02T15:04:05.123+01:00.
type timestampFields struct {
	date     string // "2006-01-02"
	hour     string // "15"
	minute   string // "04"
	second   string // "05"
	fraction string // "123"
	zone     string // "+01:00"
}

// splitTimestamp cuts s into fields, and reports whether its separators are in the right places. The seconds
// and their fraction are optional, because Java omits them when they are zero.
func splitTimestamp(s string) (timestampFields, bool) {
	const (
		dateEnd   = len("2006-01-02")
		hourEnd   = len("2006-01-02T15")
		minuteEnd = len("2006-01-02T15:04")
	)
	if len(s) < minuteEnd || !isTimeSeparator(s[dateEnd]) || s[hourEnd] != ':' {
		return timestampFields{}, false
	}
	fields := timestampFields{
		date:     s[:dateEnd],
		hour:     s[dateEnd+1 : hourEnd],
		minute:   s[hourEnd+1 : minuteEnd],
		second:   "00",
		fraction: "0",
	}

	rest, hasSeconds := strings.CutPrefix(s[minuteEnd:], ":")
	if hasSeconds {
		if len(rest) < 2 {
			return timestampFields{}, false
		}
		fields.second = rest[:2]
		rest = rest[2:]
		if strings.HasPrefix(rest, ".") || strings.HasPrefix(rest, ",") {
			fields.fraction, rest = leadingDigits(rest[1:])
		}
	}

	fields.zone = rest
	return fields, true
}

func isTimeSeparator(c byte) bool { return c == 'T' || c == 't' || c == ' ' }

// parseWallTime parses the fields from the date to the second. It allows second 60, so that a leap second
// can get its own error.
func (f *timestampFields) parseWallTime() (wallTime, bool) {
	date, okDate := parseDate(f.date)
	hour, okHour := parseDigits(f.hour, 23)
	minute, okMinute := parseDigits(f.minute, 59)
	second, okSecond := parseDigits(f.second, 60)
	if !okDate || !okHour || !okMinute || !okSecond {
		return 0, false
	}

	return wallTime(date.Unix() + int64(3600*hour+60*minute+second)), true
}

// parseFraction converts the digits after the decimal point to nanoseconds. It needs at least one digit, and
// ignores those after the ninth.
func parseFraction(digits string) (nanos int64, ok bool) {
	for i := range 9 {
		nanos *= 10
		if i < len(digits) {
			nanos += int64(digits[i] - '0')
		}
	}
	return nanos, digits != ""
}

// parseOffset converts a zone suffix to seconds ahead of UTC. It accepts +01:00, +0100, +01, Z and UTC, with
// an optional space before them. No suffix means UTC.
func parseOffset(suffix string) (int64, bool) {
	if suffix == "" {
		return 0, true
	}

	// Java and JavaScript's Temporal append the region, as in +01:00[Europe/Berlin]. It is ignored.
	if strings.HasSuffix(suffix, "]") {
		suffix, _, _ = strings.Cut(suffix, "[")
	}
	suffix = strings.TrimPrefix(suffix, " ")

	if unsigned, isEast := strings.CutPrefix(suffix, "+"); isEast {
		return parseUnsignedOffset(unsigned)
	}
	if unsigned, isWest := strings.CutPrefix(suffix, "-"); isWest {
		seconds, ok := parseUnsignedOffset(unsigned)
		return -seconds, ok
	}
	isUTC := suffix == "Z" || suffix == "z" || suffix == "UTC"
	return 0, isUTC
}

// parseUnsignedOffset converts 01:00, 0100 or 01 to seconds.
func parseUnsignedOffset(s string) (int64, bool) {
	var minuteDigits string
	switch {
	case len(s) == len("01"):
		minuteDigits = "00"
	case len(s) == len("0100"):
		minuteDigits = s[2:]
	case len(s) == len("01:00") && s[2] == ':':
		minuteDigits = s[3:]
	default:
		return 0, false
	}

	hours, okHours := parseDigits(s[:2], 23)
	minutes, okMinutes := parseDigits(minuteDigits, 59)
	return int64(hours*3600 + minutes*60), okHours && okMinutes
}

// newTimestamp checks the range of a time and truncates it to microseconds. nanos is never negative, so
// times before 1970 are also rounded down. s is the original input, for the error message.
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
