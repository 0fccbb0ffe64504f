package rows

import (
	"math"
	"strconv"
	"strings"
)

// shortScore returns the shortest text for a score, such as 0.1. Redis before version 7.2
// and some clients write 0.10000000000000001.
func shortScore(text string) string {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil {
		return text
	}
	if math.IsInf(score, 1) {
		return "inf"
	}
	if math.IsInf(score, -1) {
		return "-inf"
	}

	// Keep the notation of the input: decimal, or with an exponent.
	format := byte('f')
	if strings.Contains(text, "e") {
		format = 'e'
	}
	if short := strconv.FormatFloat(score, format, -1, 64); len(short) < len(text) {
		return short
	}
	return text
}

// longScore is the reverse of shortScore: it turns 0.1 into 0.10000000000000001.
func longScore(text string) string {
	score, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsInf(score, 0) {
		return shortScore(text)
	}
	return formatLongScore(score)
}

// formatLongScore formats a score with 17 significant digits, as Redis before 7.2 does.
func formatLongScore(score float64) string { return strconv.FormatFloat(score, 'g', 17, 64) }
