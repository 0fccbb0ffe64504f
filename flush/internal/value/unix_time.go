package value

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

// unixUnits describes the units in which an application can write a Unix time.
var unixUnits = [...]struct {
	name      string // as shown in errors
	perSecond int64
}{
	Seconds: {name: "seconds", perSecond: 1},
	Millis:  {name: "milliseconds", perSecond: 1e3},
	Micros:  {name: "microseconds", perSecond: 1e6},
	Nanos:   {name: "nanoseconds", perSecond: 1e9},
}

// parseUnix parses a Unix time in the given unit.
//
// Integers are taken as they are. A number with a fraction or exponent is rejected if its size suggests a
// coarser unit: 1700000000.5 is in seconds, and would be a time in 1970 if read as milliseconds.
func parseUnix(s string, unit Unit) (any, error) {
	if count, err := strconv.ParseInt(s, 10, 64); err == nil {
		return fromUnix(s, count, unit)
	}

	var buf [40]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil {
		return nil, fmt.Errorf("%s is not a number of %s", quote(s), unixUnits[unit].name)
	}
	if likely, ok := n.likelyUnit(); ok && likely.isCoarserThan(unit) {
		return nil, fmt.Errorf("%s would be about 1970 as a number of %s", quote(s), unixUnits[unit].name)
	}

	micros, fits := n.toMicros(unit)
	if !fits {
		return nil, errYears(s)
	}
	return fromUnix(s, micros, Micros)
}

// toMicros converts n from the given unit to whole microseconds, rounding toward the past.
func (n *number) toMicros(unit Unit) (micros int64, fits bool) {
	// Move the decimal point to the right: by 6 places for seconds, and by -3 for nanoseconds.
	places := Micros.fractionDigits() - unit.fractionDigits()
	magnitude, fits := n.scaledMagnitude(places)
	if !fits || magnitude > math.MaxInt64 {
		return 0, false
	}
	if !n.negative {
		return int64(magnitude), true
	}

	// Dropping digits rounds toward zero, which for a negative time is toward the future.
	micros = -int64(magnitude)
	if n.exceedsScale(places) {
		micros--
	}
	return micros, true
}

// fromUnix returns the time that is count units after the start of 1970. s is the input to show in an error.
func fromUnix(s string, count int64, unit Unit) (any, error) {
	perSecond := unixUnits[unit].perSecond
	seconds := count / perSecond
	fraction := count % perSecond

	// newTimestamp needs a fraction that isn't negative, so -1.25 s becomes -2 s + 0.75 s.
	if fraction < 0 {
		seconds--
		fraction += perSecond
	}

	nanosPerUnit := 1e9 / perSecond
	return newTimestamp(s, seconds, fraction*nanosPerUnit)
}

// likelyUnit guesses the unit of a Unix time from its number of digits before the point. It returns the unit
// that gives a time between March 1973 and the year 5138, if there is one.
func (n *number) likelyUnit() (Unit, bool) {
	switch n.point {
	case 9, 10, 11:
		return Seconds, true
	case 12, 13, 14:
		return Millis, true
	case 15, 16, 17:
		return Micros, true
	case 18, 19, 20:
		return Nanos, true
	}
	return 0, false
}

// GuessUnit returns the unit that the application probably meant when t parsed its timestamp as a time near 1970. For
// example, 1700000000 is in 1970 as timestamp(ms) but in 2023 as timestamp(s), so the guess is Seconds. If no coarser
// unit gives a time in the last 50 years, it returns RFC3339, the zero Unit.
func (t Type) GuessUnit(at, now time.Time) Unit {
	parsedSeconds := float64(at.UnixMicro()) / 1e6
	for unit := Seconds; unit.isCoarserThan(t.Unit); unit++ {
		factor := math.Pow10(t.Unit.fractionDigits() - unit.fractionDigits())
		if isInLast50Years(parsedSeconds*factor, now) {
			return unit
		}
	}
	return RFC3339
}

func isInLast50Years(unixSeconds float64, now time.Time) bool {
	earliest := now.AddDate(-50, 0, 0)
	return float64(earliest.Unix()) <= unixSeconds && unixSeconds <= float64(now.Unix())
}

// isCoarserThan compares two units of Unix time. It relies on their order: Seconds, Millis, Micros, Nanos.
func (u Unit) isCoarserThan(other Unit) bool { return u < other }

// fractionDigits returns the unit's resolution in decimal places of a second, such as 3 for Millis.
func (u Unit) fractionDigits() int { return 3 * int(u-Seconds) }
