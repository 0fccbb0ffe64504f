package value

import (
	"bytes"
	"encoding/json"
	"strconv"
	"strings"
)

// RoundedInJSON returns the first number in the JSON document s that would lose digits in a database that stores JSON
// numbers as 64-bit integers or floats. It returns "" if there is none.
func RoundedInJSON(s string) string {
	literal := firstInexactNumber(s)
	// The database rejects invalid JSON, so nothing in it is rounded.
	if literal == "" || !json.Valid([]byte(s)) {
		return ""
	}
	return literal
}

// firstInexactNumber returns the first number outside of the document's strings that would lose digits, or "".
func firstInexactNumber(document string) string {
	for i := 0; i < len(document); {
		switch c := document[i]; {
		case c == '"':
			i = ClosingQuote(document, i) + 1
		case c == '-' || isDigit(c):
			literal := leadingNumber(document[i:])
			if isInexactNumber(literal) {
				return literal
			}
			i += len(literal)
		default:
			i++
		}
	}
	return ""
}

func leadingNumber(s string) string {
	rest := strings.TrimLeft(s, "+-.0123456789eE")
	return s[:len(s)-len(rest)]
}

// isInexactNumber reports whether storing a JSON number as a 64-bit integer or float would round it.
func isInexactNumber(literal string) bool {
	isShort := len(literal) <= exactFloatDigits && !strings.ContainsAny(literal, "eE")
	return !isShort && !is64BitInteger(literal) && isRoundedAsFloat(literal)
}

func is64BitInteger(literal string) bool {
	if _, err := strconv.ParseInt(literal, 10, 64); err == nil {
		return true
	}
	_, err := strconv.ParseUint(literal, 10, 64)
	return err == nil
}

// isRoundedAsFloat reports whether literal parses as a float64, but has other digits when printed again.
func isRoundedAsFloat(literal string) bool {
	f, err := strconv.ParseFloat(literal, 64)
	if err != nil {
		return false
	}
	original, err := parseNumber(literal, nil)
	if err != nil {
		// A literal beyond the limits of parseNumber can't be compared, and counts as rounded.
		return true
	}

	// Print as many significant digits as the original has. The 'e' format puts one before the point.
	printed := strconv.FormatFloat(f, 'e', len(original.digits)-1, 64)
	stored, _ := parseNumber(printed, nil)
	return !bytes.Equal(stored.digits, original.digits)
}
