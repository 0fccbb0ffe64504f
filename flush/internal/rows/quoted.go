package rows

import (
	"regexp"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A Quoting says when to remove the wrapping that the JSON serializers of Spring and Redisson add to names and values.
// They may store 5 as "5" in quotes, as ["java.lang.Long",5] (Jackson), or as 5L (Fastjson).
type Quoting int

// The quotings.
const (
	Verbatim Quoting = iota // never unwrap
	Evident                 // unwrap only where it is unambiguous
	Quoted                  // also unwrap text columns and the names of mapped fields
)

const hintQuoted = "; set quoted: true in the mapping to accept this format"

// javaNumber matches a number with Fastjson's type suffix, such as 5L or 1.5D. It excludes 12B and 12D, which could be
// hexadecimal.
var javaNumber = regexp.MustCompile(`^-?(\d+L|\d+\.\d+(E-?\d+)?[DF])$`)

// Unwrap removes a serializer's wrapping from text, if it is unambiguous.
func Unwrap(text string) string { return Evident.unwrap(text) }

// ReadQuoted returns the value that a column of the given kind would get from text with "quoted: true". NULL becomes
// "". If the column would reject text, it is returned unchanged.
func ReadQuoted(kind value.Kind, text string) string {
	c := Column{Type: value.Type{Kind: kind}, Quoting: Quoted}
	v, err := c.convertField(text)
	if err != nil {
		return text
	}
	return value.PlainText(v)
}

// unwrap removes a serializer's quotes, class name or type suffix from text. Text without them is returned unchanged.
func (q Quoting) unwrap(text string) string {
	if q == Verbatim || len(text) < 2 {
		return text
	}
	switch last := len(text) - 1; text[last] {
	case '"', ']':
		if (text[0] != '"' && text[0] != '[') || !isStorableJSON(text) {
			return text
		}
		text = removeClass(text)
		if text[0] == '"' {
			return value.UnquoteJSON(text)
		}
	case 'L', 'D', 'F', 'S', 'B': // Fastjson's suffixes for long, double, float, short and byte
		if javaNumber.MatchString(text) || (q == Quoted && looksLikeInteger(text[:last])) {
			return text[:last]
		}
	}
	return text
}

// looksLikeInteger reports whether text has only digits and minus signs, and is no longer than a Java long.
func looksLikeInteger(text string) bool {
	const maxIntegerLen = len("-9223372036854775808")
	return len(text) <= maxIntegerLen && strings.Trim(text, "-0123456789") == ""
}

// readJSON returns text as standard JSON, or an error if it is invalid. Unless q is Verbatim, it accepts and removes
// Fastjson's extensions.
func (q Quoting) readJSON(text string) (string, error) {
	if q == Verbatim {
		return text, checkJSON(text)
	}
	standard := removeJavaTypes(text)
	if err := checkJSON(standard); err != nil {
		return text, checkJSON(text) // the error must describe the text that Redis has
	}
	return standard, nil
}

// openString decodes a JSON string that contains an object or array. It returns any other valid JSON unchanged.
func (q Quoting) openString(raw string) string {
	if q == Verbatim || raw[0] != '"' {
		return raw
	}
	if inner := skipSpace(value.UnquoteJSON(strings.TrimSpace(raw))); isContainer(inner) {
		if standard, err := q.readJSON(inner); err == nil {
			return standard
		}
	}
	return raw
}

// storableForm chooses what to store for a JSON document that was encoded inside the JSON string raw. It prefers
// opened, the decoded document. If a json column would reject that, for example because it contains \u0000, it returns
// raw, where the backslash is itself escaped.
func storableForm(raw, opened string) string {
	if opened == raw || isStorableJSON(opened) {
		return opened
	}
	return raw
}

// removeClass returns the value in Jackson's ["java.util.Date", value], and other valid JSON unchanged.
func removeClass(raw string) string {
	r := readMembers(raw)
	if r.isObject || !r.next() || r.value[0] != '"' {
		return raw
	}
	if !isJavaClassName(r.value) {
		return raw
	}
	if !r.next() { // no value
		return raw
	}
	wrapped := r.value
	if r.next() { // more than one value
		return raw
	}
	return wrapped
}

// isJavaClassName reports whether a JSON string, including its quotes, has a package followed by a capitalized name.
// It excludes the characters that suggest a sentence, URL or email address.
func isJavaClassName(quoted string) bool {
	lastDot := strings.LastIndexByte(quoted, '.')
	if hasPackage := lastDot > 1; !hasPackage { // quoted[0] is the opening quote
		return false
	}
	initial := quoted[lastDot+1]
	return 'A' <= initial && initial <= 'Z' && !strings.ContainsAny(quoted, " /:@-")
}
