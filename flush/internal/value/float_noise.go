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
	return n.exceedsScale(scale) && !n.endsInNoise(scale)
}

// endsInNoise reports whether the digits beyond scale are only floating-point error. n must exceed the scale.
//
// An application that computes a price with floats may write 19.990000000000002 for 19.99. Such noise has a
// typical shape: after the scale comes a run of zeros or of nines, which lasts until about where a float's
// precision ends. With a scale of 2:
//
//	19.990000000000002  12 zeros, up to digit 16: noise
//	99.9999999999986    9 nines, up to digit 13: noise
//	123456789.120001    3 zeros, up to digit 14: real digits
func (n *number) endsInNoise(scale int) bool {
	digitsWithinScale := n.point + scale
	if !n.looksLikePrintedFloat() || digitsWithinScale > exactFloatDigits {
		return false
	}

	runLength := n.countZerosOrNines(digitsWithinScale)
	digitsBeforePoint := max(n.point, 0)
	runEnd := digitsBeforePoint + scale + runLength

	// Sums and differences have larger errors, so a run may end early. The earlier it ends, the longer it
	// has to be.
	switch {
	case runEnd > exactFloatDigits:
		return runLength >= 2
	case runEnd == exactFloatDigits:
		return runLength >= 4
	case runEnd >= exactFloatDigits-3:
		return runLength >= 6
	}
	return false
}

// looksLikePrintedFloat reports whether n has the length of a float that was printed in full.
func (n *number) looksLikePrintedFloat() bool {
	if len(n.digits) < exactFloatDigits {
		return false
	}

	// A float64 is printed with up to 17 significant digits, and INCRBYFLOAT prints up to 17 decimal places.
	const printed = 17
	return len(n.digits) <= printed || n.decimalPlaces() <= printed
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
