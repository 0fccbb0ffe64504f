package value

import (
	"fmt"
	"math"
	"strconv"
)

func toInt64(s string) (any, error) {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil {
		return n, nil
	}
	whole, negative, ok := toWhole(s)
	switch {
	case ok && !negative && whole <= math.MaxInt64:
		return int64(whole), nil
	case ok && negative && whole <= -math.MinInt64:
		return -int64(whole), nil
	}
	return nil, fmt.Errorf("%s is not a 64-bit integer", quote(s))
}

func toUint64(s string) (any, error) {
	if n, err := strconv.ParseUint(s, 10, 64); err == nil {
		return n, nil
	}
	whole, negative, ok := toWhole(s)
	if !ok || negative {
		return nil, fmt.Errorf("%s is not an unsigned 64-bit integer", quote(s))
	}
	return whole, nil
}

// toWhole reads a whole number in another notation, such as 1.0 or 1.7e9.
func toWhole(s string) (whole uint64, negative, ok bool) {
	var buf [40]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil {
		return 0, false, false
	}
	whole, cut, fits := n.shifted(0)
	return whole, n.negative, fits && !cut
}

// A rounding says which digits beyond its scale a Decimal may lose.
type rounding int

const (
	roundNothing rounding = iota
	roundNoise            // only floating-point noise; see endsInNoise
	roundAll
)

func (t Type) toDecimal(s string, round rounding) (any, error) {
	if !t.hasValidPrecision() {
		return nil, errInvalid(t)
	}
	var buf [80]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil {
		return nil, err
	}
	if n.decimalPlaces() > t.Scale {
		mayRound := round == roundAll || (round == roundNoise && n.endsInNoise(t.Scale))
		if !mayRound {
			return nil, fmt.Errorf("%s has more than %s after the point", quote(s), digitCount(t.Scale))
		}
		n.round(t.Scale)
	}
	if n.point > t.Precision-t.Scale {
		return nil, fmt.Errorf("%s has more than %s before the point", quote(s), digitCount(t.Precision-t.Scale))
	}
	var out [MaxPrecision + 3]byte // with a minus, a zero and a point
	written := n.append(out[:0], t.Scale)
	if string(written) == s {
		return s, nil
	}
	return string(written), nil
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
	if f == 0 && len(n.digits) > 0 {
		return nil, fmt.Errorf("%s is too small for a float64", quote(s))
	}
	return f + 0, nil // -0 + 0 is 0
}
