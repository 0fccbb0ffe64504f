package value

import (
	"bytes"
	"fmt"
	"math"
	"strconv"
	"strings"
)

// A float64 can't hold every integer or decimal, so this file works on decimal digits. parseNumber reads any notation
// into a number, and toInt64, toUint64 and toDecimal then check that the column's type can hold it.

// The limits on the input of parseNumber.
const (
	maxNumber   = 1000 // bytes
	maxExponent = 1000
)

// exactFloatDigits is the number of significant decimal digits that a float64 always preserves.
const exactFloatDigits = 15

// A number is an exact decimal number, whose absolute value is 0.<digits> * 10^point. digits has no leading or trailing
// zeros, and is empty for 0:
//
//	12.5   digits "125", point 2
//	1200   digits "12",  point 4
//	0.005  digits "5",   point -2
type number struct {
	negative bool
	digits   []byte
	point    int
}

// parseNumber reads an optional sign, digits with an optional point, and an optional exponent.
// It appends the digits to buf, which may be nil. Callers pass a stack buffer to avoid an allocation, and its size
// doesn't limit the input.
func parseNumber(s string, buf []byte) (number, error) {
	if len(s) > maxNumber {
		return number{}, fmt.Errorf("%s exceeds the number length limit of %d bytes", quote(s), maxNumber)
	}
	rest, negative := strings.CutPrefix(s, "-")
	if !negative {
		rest = strings.TrimPrefix(rest, "+")
	}
	before, rest := leadingDigits(rest)
	after := ""
	if tail, has := strings.CutPrefix(rest, "."); has {
		after, rest = leadingDigits(tail)
	}
	exponent, validExponent := parseExponent(rest)
	hasDigits := before != "" || after != ""
	if !hasDigits || !validExponent {
		return number{}, fmt.Errorf("%s is not a decimal number", quote(s))
	}
	if exponent < -maxExponent || exponent > maxExponent {
		return number{}, fmt.Errorf("%s has an exponent beyond %d", quote(s), maxExponent)
	}
	n := number{negative: negative, point: len(before) + exponent, digits: append(append(buf, before...), after...)}
	n.trim()
	return n, nil
}

// shifted returns the integer part of |n| * 10^places. cut reports whether a fraction was discarded, and fits whether
// the result is within the range of a uint64.
func (n *number) shifted(places int) (whole uint64, cut, fits bool) {
	var text [20]byte // the largest uint64 has 20 digits
	end := n.point + places
	switch {
	case len(n.digits) == 0:
		return 0, false, true
	case end <= 0:
		return 0, true, true
	case end > len(text):
		return 0, false, false
	}
	for i := range end {
		text[i] = '0'
		if i < len(n.digits) {
			text[i] = n.digits[i]
		}
	}
	whole, err := strconv.ParseUint(string(text[:end]), 10, 64)
	return whole, len(n.digits) > end, err == nil
}

// decimalPlaces returns the number of digits after the decimal point. It is negative for an integer that ends in zeros.
func (n *number) decimalPlaces() int { return len(n.digits) - n.point }

// trim removes the zeros at both ends.
func (n *number) trim() {
	for len(n.digits) > 0 && n.digits[0] == '0' {
		n.digits = n.digits[1:]
		n.point--
	}
	for len(n.digits) > 0 && n.digits[len(n.digits)-1] == '0' {
		n.digits = n.digits[:len(n.digits)-1]
	}
	if len(n.digits) == 0 {
		*n = number{}
	}
}

func leadingDigits(s string) (digits, rest string) {
	i := 0
	for i < len(s) && '0' <= s[i] && s[i] <= '9' {
		i++
	}
	return s[:i], s[i:]
}

// parseExponent parses an optional exponent: e or E, an optional sign and digits. The caller checks its range.
func parseExponent(s string) (int, bool) {
	if s == "" {
		return 0, true
	}
	if len(s) < 2 || (s[0] != 'e' && s[0] != 'E') {
		return 0, false
	}
	unsigned := s[1:]
	if s[1] == '-' || s[1] == '+' {
		unsigned = s[2:]
	}
	if digits, rest := leadingDigits(unsigned); digits == "" || rest != "" {
		return 0, false
	}
	exponent, _ := strconv.Atoi(s[1:]) // out of range, it returns the nearest int
	return exponent, true
}

// LosesDigits reports whether s is a number that would be rounded if it were stored with scale decimal places. Trailing
// zeros and floating-point noise don't count. As in PostgreSQL, scale can be negative: -3 rounds to thousands.
func LosesDigits(s string, scale int) bool {
	var buf [80]byte
	n, err := parseNumber(s, buf[:0])
	if err != nil {
		return false
	}
	return len(n.digits) > 0 && n.decimalPlaces() > scale && !n.endsInNoise(scale)
}

// endsInNoise reports whether the digits beyond scale are the error of a computation with floats, as in
// 19.990000000000002 or 99.9999999999986. Such a number is as long as a printed float, and has only zeros or
// only nines from the scale until about where the precision of a float ends.
func (n *number) endsInNoise(scale int) bool {
	const exact = exactFloatDigits
	const printed = 17      // digits of a printed float64; INCRBYFLOAT prints this many after the point
	kept := n.point + scale // the number of significant digits within the scale
	looksLikeFloat := len(n.digits) >= exact && min(len(n.digits), n.decimalPlaces()) <= printed
	if !looksLikeFloat || kept > exact {
		return false
	}
	run := n.countZerosOrNines(kept)
	runEnd := max(n.point, 0) + scale + run // the number of digits up to the end of the run
	// The run must reach the limit of a float's precision. Sums and differences have larger errors, so a long run may
	// end earlier. With a scale of 2:
	//
	//	19.990000000000002  run 12, runEnd 16: noise
	//	99.9999999999986    run 9, runEnd 13: noise
	//	123456789.120001    run 3, runEnd 14: real digits
	return (run >= 2 && runEnd > exact) || (run >= 4 && runEnd == exact) || (run >= 6 && runEnd >= exact-3)
}

// countZerosOrNines returns the length of the run of zeros or of nines that begins at digits[start]. A negative start
// refers to the zeros before the first significant digit.
func (n *number) countZerosOrNines(start int) int {
	if start < 0 {
		return -start
	}
	rest := n.digits[start:]
	zeros := len(rest) - len(bytes.TrimLeft(rest, "0"))
	nines := len(rest) - len(bytes.TrimLeft(rest, "9"))
	return max(zeros, nines)
}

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

// round rounds the number to scale digits after the point, half away from zero. The number
// must have more digits than that.
func (n *number) round(scale int) {
	keep := n.point + scale
	if keep < 0 {
		*n = number{}
		return
	}
	up := n.digits[keep] >= '5'
	n.digits = n.digits[:keep]
	if up {
		i := keep - 1
		for ; i >= 0 && n.digits[i] == '9'; i-- {
			n.digits[i] = '0'
		}
		if i >= 0 {
			n.digits[i]++
		} else {
			// All the digits were nines, or there are none: 0.99 becomes 1, and 0.06 becomes
			// 0.1. The digit that was cut off leaves the capacity to reslice. An append would make the
			// caller's buffer escape to the heap.
			n.digits = n.digits[:1]
			n.digits[0] = '1'
			n.point++
		}
	}
	n.trim()
}

// append appends n to b, formatted with exactly scale decimal places. The caller must already have rounded n and
// checked its range.
func (n *number) append(b []byte, scale int) []byte {
	if n.negative {
		b = append(b, '-')
	}
	if n.point <= 0 {
		b = append(b, '0')
	}
	// i indexes n.digits. Positions outside it are zeros: leading ones in 0.005, and trailing ones in 1200.
	for i := min(n.point, 0); i < n.point+scale || i < n.point; i++ {
		if i == n.point {
			b = append(b, '.')
		}
		if i < 0 || i >= len(n.digits) {
			b = append(b, '0')
		} else {
			b = append(b, n.digits[i])
		}
	}
	return b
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

// IsNumber reports whether values of this kind can be added.
func (k Kind) IsNumber() bool { return k == Int64 || k == Uint64 || k == Float64 || k == Decimal }
