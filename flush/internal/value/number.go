package value

import (
	"fmt"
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

	whole, rest := leadingDigits(trimSign(s))
	fraction := ""
	if afterPoint, hasPoint := strings.CutPrefix(rest, "."); hasPoint {
		fraction, rest = leadingDigits(afterPoint)
	}
	exponent, isValidExponent := parseExponent(rest)

	hasDigits := whole != "" || fraction != ""
	if !hasDigits || !isValidExponent {
		return number{}, fmt.Errorf("%s is not a decimal number", quote(s))
	}
	if exponent < -maxExponent || exponent > maxExponent {
		return number{}, fmt.Errorf("%s has an exponent beyond %d", quote(s), maxExponent)
	}

	buf = append(buf, whole...)
	buf = append(buf, fraction...)
	n := number{
		negative: strings.HasPrefix(s, "-"),
		digits:   buf,
		point:    len(whole) + exponent,
	}
	n.trim()
	return n, nil
}

func trimSign(s string) string {
	if strings.HasPrefix(s, "-") || strings.HasPrefix(s, "+") {
		return s[1:]
	}
	return s
}

func isDigit(c byte) bool { return '0' <= c && c <= '9' }

func leadingDigits(s string) (digits, rest string) {
	i := 0
	for i < len(s) && isDigit(s[i]) {
		i++
	}
	return s[:i], s[i:]
}

// parseExponent parses an optional exponent: e or E, an optional sign and digits. The caller checks its range.
func parseExponent(s string) (int, bool) {
	if s == "" {
		return 0, true
	}
	if s[0] != 'e' && s[0] != 'E' {
		return 0, false
	}
	signed := s[1:]
	if digits, rest := leadingDigits(trimSign(signed)); digits == "" || rest != "" {
		return 0, false
	}

	// Only an overflow can fail here. Atoi then returns the nearest int, which the caller rejects.
	exponent, _ := strconv.Atoi(signed)
	return exponent, true
}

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

// decimalPlaces returns the number of digits after the decimal point. It is negative for an integer that ends in zeros.
func (n *number) decimalPlaces() int { return len(n.digits) - n.point }

// exceedsScale reports whether n has a significant digit after the first scale decimal places.
func (n *number) exceedsScale(scale int) bool { return !n.isZero() && n.decimalPlaces() > scale }

func (n *number) isZero() bool { return len(n.digits) == 0 }

// digitAt returns digits[i], or '0' outside of digits. That supplies the zeros of 0.005 and of 1200.
func (n *number) digitAt(i int) byte {
	if i < 0 || i >= len(n.digits) {
		return '0'
	}
	return n.digits[i]
}

// scaledMagnitude returns the integer part of |n| * 10^places, if it fits in a uint64. For -1.234 and two
// places, that is 123.
func (n *number) scaledMagnitude(places int) (magnitude uint64, fits bool) {
	const maxUint64Digits = 20
	length := n.point + places
	if n.isZero() || length <= 0 {
		return 0, true
	}
	if length > maxUint64Digits {
		return 0, false
	}

	var text [maxUint64Digits]byte
	for i := range length {
		text[i] = n.digitAt(i)
	}
	magnitude, err := strconv.ParseUint(string(text[:length]), 10, 64)
	return magnitude, err == nil
}

// round rounds the number to scale digits after the point, half away from zero. The number
// must have more digits than that.
func (n *number) round(scale int) {
	keep := n.point + scale
	switch {
	case keep < 0:
		// Even the first digit to be dropped is a leading zero, as in 0.0009 with a scale of 2.
		*n = number{}
	case n.digits[keep] >= '5':
		n.roundUp(keep)
	default:
		n.digits = n.digits[:keep]
		n.trim()
	}
}

// roundUp keeps the first keep digits, and adds one to the last of them.
func (n *number) roundUp(keep int) {
	// The carry turns trailing nines into zeros, which aren't stored: 1.299 becomes 1.3.
	for keep > 0 && n.digits[keep-1] == '9' {
		keep--
	}
	if keep > 0 {
		n.digits = n.digits[:keep]
		n.digits[keep-1]++
		return
	}

	// No digit is left to take the carry, so it becomes the only digit: 0.99 becomes 1, and 0.06 becomes 0.1.
	// It is written in place, because an append would make the caller's buffer escape to the heap.
	n.digits = n.digits[:1]
	n.digits[0] = '1'
	n.point++
}

// appendFixed appends n to b, formatted with exactly scale decimal places. The caller must already have
// rounded n and checked its range.
func (n *number) appendFixed(b []byte, scale int) []byte {
	if n.negative {
		b = append(b, '-')
	}

	if n.point > 0 {
		for i := range n.point {
			b = append(b, n.digitAt(i))
		}
	} else {
		b = append(b, '0')
	}

	if scale > 0 {
		b = append(b, '.')
		for i := range scale {
			b = append(b, n.digitAt(n.point+i))
		}
	}
	return b
}
