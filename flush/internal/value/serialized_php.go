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
	if len(s) < 2 || (s[1] != ':' && s != "N;") {
		return false
	}
	rest, ok := skipPHPValue(s, 0)
	return ok && rest == "" && s[0] != 'r' && s[0] != 'R' // a reference needs a value before it
}

// skipPHPValue returns what follows the serialized value at the start of s. ok is false if the value is malformed.
func skipPHPValue(s string, depth int) (rest string, ok bool) {
	if scalar := phpScalar.FindString(s); scalar != "" {
		return s[len(scalar):], true
	}
	if strings.HasPrefix(s, "a") {
		const isOpaque = false
		return skipPHPBody(s[1:], isOpaque, depth)
	}
	head := phpSized.FindStringSubmatch(s)
	if head == nil {
		return "", false
	}
	tag := head[1]
	length := head[2]
	rest, ok = skipPHPBytes(s[len(head[0]):], length, `"`)
	switch {
	case !ok:
		return "", false
	case tag == "s", tag == "E": // a string or an enum case has no body
		return strings.CutPrefix(rest, ";")
	}
	isOpaque := tag == "C"
	return skipPHPBody(rest, isOpaque, depth)
}

// skipPHPBody skips the ":<count>:{...}" of an array or object. If isOpaque is set, the object has a custom format, and
// the count is in bytes instead of members.
func skipPHPBody(s string, isOpaque bool, depth int) (rest string, ok bool) {
	head := phpBody.FindStringSubmatch(s)
	if head == nil || depth > maxPHPDepth {
		return "", false
	}
	rest = s[len(head[0]):]
	if isOpaque {
		return skipPHPBytes(rest, head[1], "}")
	}
	members, err := strconv.ParseInt(head[1], 10, 32)
	if err != nil {
		return "", false
	}
	for range 2 * members { // a key and a value each
		rest, ok = skipPHPValue(rest, depth+1)
		if !ok {
			return "", false
		}
	}
	return strings.CutPrefix(rest, "}")
}

// skipPHPBytes skips count bytes, and then the terminator end. count is a decimal number.
func skipPHPBytes(s, count, end string) (rest string, ok bool) {
	n, err := strconv.Atoi(count)
	if err != nil {
		return "", false
	}
	if n > len(s) {
		return "", false
	}
	return strings.CutPrefix(s[n:], end)
}

// isPHPArrayOrObject reports whether a serialized PHP value is an array (a), an object (O or C) or an enum case (E).
func isPHPArrayOrObject(s string) bool { return strings.IndexByte("aOCE", s[0]) >= 0 }
