package value

import (
	"fmt"
	"math"
	"strconv"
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

// noUnit is the result of guessing the unit of a Unix timestamp when no unit is plausible. It borrows RFC3339, the
// only Unit that isn't a unit of Unix time.
const noUnit = RFC3339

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

// parseUnix parses a Unix timestamp in the unit of t. what names that unit in errors. Integers are taken as they are. A
// number with a fraction or exponent is rejected if its size suggests a larger unit: for example, 1700000000.5 is in
// seconds, and would be a time in 1970 if read as milliseconds.
func (t Type) parseUnix(s, what string, perSecond int64) (any, error) {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return fromUnix(s, n, perSecond)
	}
	var buf [40]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil {
		return nil, fmt.Errorf("%s is not a number of %s", quote(s), what)
	}
	if likely := n.likelyUnit(); likely != noUnit && likely.isCoarserThan(t.Unit) {
		return nil, fmt.Errorf("%s would be about 1970 as a number of %s", quote(s), what)
	}
	micros, cut, fits := n.shifted(Micros.fractionDigits() - t.Unit.fractionDigits())
	if !fits || micros > math.MaxInt64 {
		return nil, errYears(s)
	}
	at := int64(micros)
	if n.negative {
		at = -at
		if cut {
			at-- // round toward the past
		}
	}
	return fromUnix(s, at, 1e6)
}

// isCoarserThan compares two units of Unix time. It relies on their order: Seconds, Millis, Micros, Nanos.
func (u Unit) isCoarserThan(other Unit) bool { return u < other }

// fractionDigits returns the unit's resolution in decimal places of a second, such as 3 for Millis.
func (u Unit) fractionDigits() int { return 3 * int(u-Seconds) }

// likelyUnit returns the unit in which a Unix timestamp is a time after February 1973 and before
// the year 5139, or noUnit if there is none.
func (n *number) likelyUnit() Unit {
	const minDigits, maxDigits = 9, 20 // 1973 in seconds, and 5138 in nanoseconds
	if n.point < minDigits || n.point > maxDigits {
		return noUnit
	}
	return Seconds + Unit(n.point-minDigits)/3 // each smaller unit adds three digits
}

// GuessUnit guesses the application's real unit for a timestamp that was parsed as a time near 1970. It returns the unit
// that places it within the last 50 years, or RFC3339 if there is none.
func (t Type) GuessUnit(at, now time.Time) Unit {
	for unit := Seconds; unit < t.Unit; unit++ {
		// Reinterpret the original number in this unit, which makes it 1000 times larger per step.
		seconds := float64(at.UnixMicro()) / 1e6 * math.Pow10(t.Unit.fractionDigits()-unit.fractionDigits())
		if seconds >= float64(now.AddDate(-50, 0, 0).Unix()) && seconds <= float64(now.Unix()) {
			return unit
		}
	}
	return RFC3339
}

// fromUnix converts a Unix time n, of which perSecond units make a second. s is the input to show in an error.
func fromUnix(s string, n, perSecond int64) (any, error) {
	seconds := n / perSecond
	part := n % perSecond
	if part < 0 { // before 1970; newTimestamp needs a fraction that isn't negative
		seconds--
		part += perSecond
	}
	return newTimestamp(s, seconds, part*(1e9/perSecond))
}

func errYears(s string) error { return fmt.Errorf("%s is not within the years 1 to 9999", quote(s)) }

// newTimestamp checks the range of a time and truncates it to microseconds. nanos is never negative, so times before 1970 are
// also rounded down. s is the original input, for the error message.
func newTimestamp(s string, seconds, nanos int64) (any, error) {
	if seconds < firstSecond || seconds > lastSecond {
		return nil, errYears(s)
	}
	return time.Unix(seconds, nanos/1000*1000).UTC(), nil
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

func errTimestamp(s string) error {
	return fmt.Errorf("%s is not a timestamp such as 2006-01-02T15:04:05Z", quote(s))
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
