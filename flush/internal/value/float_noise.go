package value

import "bytes"

// LosesDigits reports whether s is a number that would be rounded if it were stored with scale decimal places. Trailing
// zeros and floating-point noise don't count. As in PostgreSQL, scale can be negative: -3 rounds to thousands.
func LosesDigits(s string, scale int) bool {
	var buf [80]byte
	n, err := parseNumber(s, buf[:0])
	return err == nil && n.exceedsScale(scale) && !n.endsInNoise(scale)
}

// endsInNoise reports whether the digits beyond scale are only floating-point error. n must exceed the scale.
//
// An application that computes a price with floats may write 19.990000000000002 for 19.99. Noise shows as a run of
// zeros or of nines that starts right after the scale and ends near digit 15, where a float's precision ends.
// With a scale of 2, and the run in brackets:
//
//	number                runLength  runEnd  noise
//	19.99[000000000000]2  12         16      yes
//	99.99[999999999]86    9          13      yes
//	123456789.12[000]1    3          14      no, the run is too short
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
	// A float64 is printed with up to 17 significant digits, and INCRBYFLOAT prints up to 17 decimal places. Near
	// zero, few of those are significant: 1000.1 - 1000 - 0.1 is -0.00000000000000002.
	const maxPrinted = 17
	if places := n.decimalPlaces(); places <= maxPrinted {
		return max(len(n.digits), places) >= exactFloatDigits
	}
	return exactFloatDigits <= len(n.digits) && len(n.digits) <= maxPrinted
}

// countZerosOrNines returns the length of the run of zeros or of nines that begins at digits[start].
func (n *number) countZerosOrNines(start int) int {
	if start < 0 {
		// Leading zeros aren't stored: in 0.00[000]7, digits is "7" and the run starts at -3.
		return -start
	}
	rest := n.digits[start:]
	zeros := len(rest) - len(bytes.TrimLeft(rest, "0"))
	nines := len(rest) - len(bytes.TrimLeft(rest, "9"))
	return max(zeros, nines)
}
