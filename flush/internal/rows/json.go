package rows

import (
	"encoding/json"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A memberReader iterates over the members of a JSON object or the elements of an array. The JSON must be valid,
// because the reader doesn't check its syntax:
//
//	for member := readMembers(`{"id": 7, "tags": ["a"]}`); member.next(); {
//		fmt.Println(member.name, member.value) // prints id 7, then tags ["a"]
//	}
type memberReader struct {
	name     string // the current member's decoded name, or its index in an array
	value    string // the current member's raw JSON
	isObject bool

	rest      string // begins with the bracket or comma before the next member
	nextIndex int    // in an array, the index of the next element
}

// readMembers returns a reader for the object or array in raw. For any other JSON value, the reader is empty.
func readMembers(raw string) memberReader {
	raw = skipSpace(raw)
	if !isContainer(raw) {
		return memberReader{}
	}
	return memberReader{rest: raw, isObject: raw[0] == '{'}
}

// next advances to the next member, and reports whether there is one.
func (r *memberReader) next() bool {
	if r.rest == "" || isClosingBracket(r.rest[0]) {
		return false
	}

	// Skip the opening bracket or the comma. A closing bracket can only follow in {} or [].
	rest := skipSpace(r.rest[1:])
	if isClosingBracket(rest[0]) {
		return false
	}

	if r.isObject {
		r.name, rest = cutMemberName(rest)
	} else {
		r.name = strconv.Itoa(r.nextIndex)
		r.nextIndex++
	}

	end := endOfValue(rest)
	r.value = rest[:end]
	r.rest = skipSpace(rest[end:])
	return true
}

// cutMemberName decodes the `"name":` at the start of s. rest begins with the member's value.
func cutMemberName(s string) (name, rest string) {
	end := value.ClosingQuote(s, 0) + 1
	name = value.UnquoteJSON(s[:end])
	fromColon := skipSpace(s[end:])
	return name, skipSpace(fromColon[1:])
}

func isClosingBracket(b byte) bool { return b == '}' || b == ']' }

// isContainer reports whether raw starts like a JSON object or array.
func isContainer(raw string) bool { return raw != "" && (raw[0] == '{' || raw[0] == '[') }

// skipSpace removes leading whitespace. Valid JSON has no other control characters, so one comparison is enough.
func skipSpace(s string) string {
	for s != "" && s[0] <= ' ' {
		s = s[1:]
	}
	return s
}

// endOfValue returns the length of the value that s begins with.
func endOfValue(s string) int {
	depth := 0
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '"':
			// Jump to the closing quote, because a string may contain brackets and commas.
			i = value.ClosingQuote(s, i)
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

// isStorableJSON reports whether a json column accepts a text.
func isStorableJSON(text string) bool {
	_, err := value.Type{Kind: value.JSON}.Convert(text, value.Rules{})
	return err == nil
}

// quoteJSON encodes a name or value as a JSON string.
func quoteJSON(text string) string {
	// encoding/json replaces invalid UTF-8, which would hide it from the column that has to reject it.
	if !utf8.ValidString(text) {
		escaper := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
		return `"` + escaper.Replace(text) + `"`
	}

	var quoted strings.Builder
	encoder := json.NewEncoder(&quoted)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(text) // a string can always be encoded
	return strings.TrimSuffix(quoted.String(), "\n")
}
