package value

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// Cache libraries often store values in their language's own format: PHP writes "Ann" as s:3:"Ann";. This file
// recognizes such formats without decoding them, so that an error can name the real cause.

// DetectSerializer returns the name of the format of a serialized value, and "" for any other text.
func DetectSerializer(s string) string {
	switch {
	case isMarshal(s):
		return "Ruby's Marshal"
	case isSerializedByPHP(s):
		return "PHP's serialize"
	case isJava(s):
		return "Java serialization"
	case isPickle(s):
		return "a Python pickle"
	}
	return ""
}

// RefuseSerialized returns an error that names the format of a serialized value, and nil for any other text.
func RefuseSerialized(s string) error {
	format := DetectSerializer(s)
	if format == "" {
		return nil
	}
	return fmt.Errorf("%s is %s: have the application write text or JSON, or store it undecoded with the type bytes", quote(s), format)
}

// RefuseAsText rejects serialized values that a text column would mistake for plain text. PHP arrays and objects are
// allowed, because applications store them in text columns on purpose.
func RefuseAsText(s string) error {
	if isMarshal(s) || (isSerializedByPHP(s) && !isPHPArrayOrObject(s)) {
		return fmt.Errorf("%w, or in a text column with serialized: keep", RefuseSerialized(s))
	}
	return nil
}

// isPHPArrayOrObject reports whether a serialized PHP value is an array (a), an object (O or C) or an enum case (E).
func isPHPArrayOrObject(s string) bool { return strings.IndexByte("aOCE", s[0]) >= 0 }

// isJava reports whether s starts with the magic number and version of a Java serialization stream.
func isJava(s string) bool { return strings.HasPrefix(s, "\xac\xed\x00\x05") }

// textPickle matches the beginning of pickle's protocols 0 and 1, which have no header: a dict, a list, an object, or
// a whole text or number.
var textPickle = regexp.MustCompile(`^(\([dl]p\d+\n|[}\]]q[\x00\x01]|c[\w.]+\n\w+\n[pq]|[SV].*\np\d+\n\.$|[ILF]-?[\d.]+L?\n\.$)`)

// isPickle reports whether s looks like a Python pickle. Every pickle ends with the STOP opcode, a period. Protocols 2
// to 5 start with the byte 0x80 and the protocol number.
func isPickle(s string) bool {
	if len(s) < 4 || s[len(s)-1] != '.' {
		return false
	}
	hasProtocolHeader := s[0] == 0x80 && s[1] >= 2 && s[1] <= 5
	return hasProtocolHeader || textPickle.MatchString(s)
}

// isMarshal reports whether s was written by Ruby's Marshal, whose output starts with the version bytes 4 and 8 and a
// type character. The Rails 7.0 cache puts a NUL before them, and the Rails 7.1 cache uses its own 15-byte header.
func isMarshal(s string) bool {
	const types, railsHeader = `0TFi:"I[{}flocmMSuUeC/d`, 15
	if strings.HasPrefix(s, "\x00\x11") {
		// After the Rails 7.1 signature comes the payload type, from 1 to 4. Its high bit marks compression.
		return len(s) >= railsHeader && s[2]&0x7f >= 1 && s[2]&0x7f <= 4
	}
	rest, hasVersion := strings.CutPrefix(strings.TrimPrefix(s, "\x00"), "\x04\x08")
	return hasVersion && rest != "" && strings.IndexByte(types, rest[0]) >= 0
}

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
