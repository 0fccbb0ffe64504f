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
