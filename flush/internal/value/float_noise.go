package value

import "bytes"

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
