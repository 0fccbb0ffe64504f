package value

import (
	"regexp"
	"strconv"
	"strings"
)

var (
	// phpScalar matches a null, boolean, integer, reference or float, such as i:42;.
	phpScalar = regexp.MustCompile(`^(N|b:[01]|[irR]:-?\d+|d:(-?\d+(\.\d+)?(E[-+]?\d+)?|-?INF|NAN));`)
	// phpSized matches the start of a string, enum case or object, such as s:3:", and captures its tag and length.
	phpSized = regexp.MustCompile(`^([sEOC]):(\d+):"`)
	// phpBody matches the start of a body, such as :2:{, and captures its count.
	phpBody = regexp.MustCompile(`^:(\d+):\{`)
)

// maxPHPDepth is the depth at which PHP itself stops reading.
const maxPHPDepth = 4096

// isSerializedByPHP reports whether s is exactly one well-formed value in the format of PHP's serialize:
//
//	i:42;                          a scalar
//	s:3:"Ann";                     a string, with its length in bytes
//	a:1:{i:0;s:3:"Ann";}           an array, with its number of members
//	O:4:"User":1:{s:2:"id";i:7;}   an object, with its class name and number of members
func isSerializedByPHP(s string) bool {
	// Every value except null starts with a one-letter tag and a colon.
	hasTag := len(s) >= 2 && s[1] == ':'
	if !hasTag {
		return s == "N;"
	}
	// A reference points to an earlier value, so it can't stand alone.
	if s[0] == 'r' || s[0] == 'R' {
		return false
	}

	rest, ok := skipPHPValue(s, 0)
	return ok && rest == ""
}

// skipPHPValue returns what follows the serialized value at the start of s. ok is false if the value is malformed.
func skipPHPValue(s string, depth int) (rest string, ok bool) {
	if scalar := phpScalar.FindString(s); scalar != "" {
		return s[len(scalar):], true
	}
	if body, isArray := strings.CutPrefix(s, "a"); isArray {
		return skipPHPMembers(body, depth)
	}

	// All other values start with a quoted text: the string itself, or the name of an enum case or class.
	match := phpSized.FindStringSubmatch(s)
	if match == nil {
		return "", false
	}
	header, tag, length := match[0], match[1], match[2]
	rest, ok = skipPHPBytes(s[len(header):], length, `"`)
	if !ok {
		return "", false
	}

	switch tag {
	case "O":
		return skipPHPMembers(rest, depth)
	case "C":
		return skipPHPCustomBody(rest, depth)
	}
	// A string or an enum case has no body.
	return strings.CutPrefix(rest, ";")
}

// skipPHPMembers skips the ":<number of members>:{...}" of an array or object.
func skipPHPMembers(s string, depth int) (rest string, ok bool) {
	match := phpBody.FindStringSubmatch(s)
	if match == nil || depth > maxPHPDepth {
		return "", false
	}
	header, count := match[0], match[1]
	members, err := strconv.ParseInt(count, 10, 32)
	if err != nil {
		return "", false
	}

	// Each member is two serialized values: its key and its content.
	rest = s[len(header):]
	for range 2 * members {
		rest, ok = skipPHPValue(rest, depth+1)
		if !ok {
			return "", false
		}
	}
	return strings.CutPrefix(rest, "}")
}

// skipPHPCustomBody skips the ":<number of bytes>:{...}" of an object whose class defines its own format.
func skipPHPCustomBody(s string, depth int) (rest string, ok bool) {
	match := phpBody.FindStringSubmatch(s)
	if match == nil || depth > maxPHPDepth {
		return "", false
	}
	header, length := match[0], match[1]
	return skipPHPBytes(s[len(header):], length, "}")
}

// skipPHPBytes skips count bytes, and then the terminator end. count is a decimal number.
func skipPHPBytes(s, count, end string) (rest string, ok bool) {
	n, err := strconv.Atoi(count)
	if err != nil || n > len(s) {
		return "", false
	}
	return strings.CutPrefix(s[n:], end)
}

// isPHPArrayOrObject reports whether a serialized PHP value is an array (a), an object (O or C) or an enum case (E).
func isPHPArrayOrObject(s string) bool { return strings.IndexByte("aOCE", s[0]) >= 0 }
