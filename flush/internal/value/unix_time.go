package value

import (
	"fmt"
	"math"
	"strconv"
	"time"
)

// noUnit is the result of guessing the unit of a Unix timestamp when no unit is plausible. It borrows RFC3339, the
// only Unit that isn't a unit of Unix time.
const noUnit = RFC3339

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

// isCoarserThan compares two units of Unix time. It relies on their order: Seconds, Millis, Micros, Nanos.
func (u Unit) isCoarserThan(other Unit) bool { return u < other }

// fractionDigits returns the unit's resolution in decimal places of a second, such as 3 for Millis.
func (u Unit) fractionDigits() int { return 3 * int(u-Seconds) }
