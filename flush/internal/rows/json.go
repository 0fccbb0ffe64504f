package rows

import (
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A memberReader iterates over the members of a JSON object or the elements of an array. The JSON must be valid.
type memberReader struct {
	name, value string // of the current member; an element has its index as its name
	isObject    bool

	rest      string // begins with the bracket or comma before the next member
	nextIndex int    // in an array, the index of the next element
}

// readMembers returns a reader for the object or array in raw. For any other JSON value, the reader is empty.
func readMembers(raw string) memberReader {
	if raw = skipSpace(raw); !isContainer(raw) {
		return memberReader{}
	}
	return memberReader{rest: raw, isObject: raw[0] == '{'}
}

// next advances to the next member, and reports whether there is one.
func (r *memberReader) next() bool {
	if r.rest == "" || r.rest[0] == '}' || r.rest[0] == ']' {
		return false
	}
	rest := skipSpace(r.rest[1:])
	switch {
	case rest[0] == '}' || rest[0] == ']': // the object or array is empty
		return false
	case r.isObject:
		end := endOfString(rest)
		r.name = value.UnquoteJSON(rest[:end])
		rest = skipSpace(rest[end:])
		rest = skipSpace(rest[len(":"):])
	default:
		r.name = strconv.Itoa(r.nextIndex)
		r.nextIndex++
	}
	end := endOfValue(rest)
	r.value = rest[:end]
	r.rest = skipSpace(rest[end:])
	return true
}

func isContainer(raw string) bool { return raw != "" && (raw[0] == '{' || raw[0] == '[') }

// skipSpace removes leading whitespace. Valid JSON has no other control characters, so one comparison is enough.
func skipSpace(s string) string {
	for s != "" && s[0] <= ' ' {
		s = s[1:]
	}
	return s
}

// endOfString returns the length of the JSON string that s begins with.
func endOfString(s string) int {
	for i := 1; i < len(s); i++ {
		switch s[i] {
		case '\\':
			i++ // skip the escaped character, which may be a quote
		case '"':
			return i + 1
		}
	}
	return len(s)
}

// endOfValue returns the length of the value that s begins with.
func endOfValue(s string) int {
	depth := 0
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '"':
			i += endOfString(s[i:]) - 1
		case '{', '[':
			depth++
		case '}', ']':
			depth--
			if depth < 0 { // the bracket closes the enclosing object or array
				return i
			}
		case ',', ' ', '\t', '\r', '\n':
			if depth == 0 {
				return i
			}
		}
	}
	return len(s)
}

// checkJSON returns why a text is not JSON. The contents of a string are checked by the column that receives it.
func checkJSON(text string) error {
	_, err := value.Type{Kind: value.JSON}.Convert(text, value.Rules{SyntaxOnly: true})
	return err
}

func isJSON(text string) bool { return checkJSON(text) == nil }

// isStorableJSON reports whether a json column accepts a text.
func isStorableJSON(text string) bool {
	_, err := value.Type{Kind: value.JSON}.Convert(text, value.Rules{})
	return err == nil
}

// quoteJSON encodes a name or value as a JSON string.
func quoteJSON(name string) string {
	if !utf8.ValidString(name) { // the encoder would hide the invalid bytes from the column that checks them
		return `"` + strings.NewReplacer(`\`, `\\`, `"`, `\"`).Replace(name) + `"`
	}
	var quoted strings.Builder
	encoder := json.NewEncoder(&quoted)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(name) // a string can always be encoded
	return strings.TrimSuffix(quoted.String(), "\n")
}
