package value

import (
	"fmt"
	"math"
	"strconv"
)

// toInt64 converts a whole number. Plain digits take a fast path, and notations such as 1.0 or 1.7e9 go
// through parseInteger.
func toInt64(s string) (any, error) {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, nil
	}

	n, ok := parseInteger(s)
	if !ok || !n.fitsInt64() {
		return nil, fmt.Errorf("%s is not a 64-bit integer", quote(s))
	}
	if n.negative {
		return -int64(n.magnitude), nil
	}
	return int64(n.magnitude), nil
}

func toUint64(s string) (any, error) {
	if n, err := strconv.ParseUint(s, 10, 64); err == nil {
		return n, nil
	}

	n, ok := parseInteger(s)
	if !ok || n.negative {
		return nil, fmt.Errorf("%s is not an unsigned 64-bit integer", quote(s))
	}
	return n.magnitude, nil
}

// An integer holds its sign separately, so that it covers the ranges of both int64 and uint64.
type integer struct {
	negative  bool
	magnitude uint64
}

// parseInteger parses a whole number in any notation that parseNumber accepts.
func parseInteger(s string) (integer, bool) {
	var buf [40]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil || n.decimalPlaces() > 0 {
		return integer{}, false
	}

	magnitude, fits := n.scaledMagnitude(0) // |n| * 10^0, if that fits in a uint64
	return integer{negative: n.negative, magnitude: magnitude}, fits
}

func (n integer) fitsInt64() bool {
	if n.negative {
		return n.magnitude <= -math.MinInt64
	}
	return n.magnitude <= math.MaxInt64
}

// A rounding says which digits beyond its scale a Decimal may lose.
type rounding int

const (
	roundNothing rounding = iota
	roundNoise            // only floating-point error, as in 19.990000000000002
	roundAll
)

// toDecimal converts s to a string with exactly t.Scale decimal places, such as "12.50" for "12.5".
func (t Type) toDecimal(s string, mode rounding) (any, error) {
	if !t.hasValidPrecision() {
		return nil, errInvalid(t)
	}
	var buf [80]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil {
		return nil, err
	}

	if n.exceedsScale(t.Scale) {
		mayRound := mode == roundAll || (mode == roundNoise && n.endsInNoise(t.Scale))
		if !mayRound {
			return nil, fmt.Errorf("%s has more than %s after the point", quote(s), digitCount(t.Scale))
		}
		n.round(t.Scale)
	}

	maxWholeDigits := t.Precision - t.Scale
	if wholeDigits := n.point; wholeDigits > maxWholeDigits {
		return nil, fmt.Errorf("%s has more than %s before the point", quote(s), digitCount(maxWholeDigits))
	}

	// If s is already formatted, returning it saves an allocation.
	var out [len("-0.") + MaxPrecision]byte
	formatted := n.appendFixed(out[:0], t.Scale)
	if string(formatted) == s {
		return s, nil
	}
	return string(formatted), nil
}

func digitCount(n int) string {
	if n == 1 {
		return "1 digit"
	}
	return fmt.Sprintf("%d digits", n)
}

// toFloat64 accepts the notation of a decimal only: strconv would also accept hexadecimal,
// underscores, Inf and NaN.
func toFloat64(s string) (any, error) {
	var buf [40]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil {
		return nil, err
	}
	f, err := strconv.ParseFloat(s, 64)
	if err != nil { // the syntax is valid, so this is an overflow
		return nil, fmt.Errorf("%s is too large for a float64", quote(s))
	}
	if f == 0 && !n.isZero() {
		return nil, fmt.Errorf("%s is too small for a float64", quote(s))
	}
	return withoutNegativeZero(f), nil
}

// withoutNegativeZero turns -0 into 0. In IEEE 754, adding 0 does that and changes no other number.
func withoutNegativeZero(f float64) float64 { return f + 0 }
