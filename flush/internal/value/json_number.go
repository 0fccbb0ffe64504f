package value

import (
	"encoding/json"
	"strconv"
	"strings"
)

// RoundedInJSON returns the first number in the JSON document s that would lose digits in a database that stores JSON
// numbers as 64-bit integers or floats. It returns "" if there is none.
func RoundedInJSON(s string) string {
	inString := false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case inString && c == '\\':
			i++
		case c == '"':
			inString = !inString
		case !inString && (c == '-' || '0' <= c && c <= '9'):
			afterNumber := strings.TrimLeft(s[i:], "+-.0123456789eE")
			number := s[i : len(s)-len(afterNumber)]
			if !keepsDigits(number) {
				if !json.Valid([]byte(s)) { // the database rejects invalid JSON, so nothing is rounded
					return ""
				}
				return number
			}
			i += len(number) - 1
		}
	}
	return ""
}

// keepsDigits reports whether a JSON number keeps all its digits as a 64-bit integer or float. It also returns true for
// input that can't be parsed as a float.
func keepsDigits(number string) bool {
	if len(number) <= exactFloatDigits && !strings.ContainsAny(number, "eE") {
		return true
	}
	if _, err := strconv.ParseInt(number, 10, 64); err == nil {
		return true
	}
	if _, err := strconv.ParseUint(number, 10, 64); err == nil {
		return true
	}
	f, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return true
	}
	want, err := parseNumber(number, nil)
	if err != nil {
		return false
	}
	// Print the float with as many significant digits as the input has, and see whether they are the same.
	got, _ := parseNumber(strconv.FormatFloat(f, 'e', len(want.digits)-1, 64), nil)
	return string(got.digits) == string(want.digits)
}
