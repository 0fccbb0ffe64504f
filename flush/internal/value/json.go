package value

import (
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"
)

// maxNesting is far below the nesting at which a database's parser gives up or runs out of stack.
const maxNesting = 500

// toJSON validates a document and returns it unchanged. It also rejects the strings that PostgreSQL can't
// store, so that all databases accept the same documents.
func toJSON(s string) (any, error) {
	if !utf8.ValidString(s) {
		return nil, fmt.Errorf("%s is not UTF-8", quote(s))
	}
	// Check the nesting first: json.Valid also rejects deep nesting, but does not say why.
	if tooDeep(s) {
		return nil, fmt.Errorf("%s is JSON nested more than %d deep", quote(s), maxNesting)
	}
	if !json.Valid([]byte(s)) {
		return nil, fmt.Errorf("%s is not JSON", quote(s))
	}
	if err := checkEscapes(s); err != nil {
		return nil, err
	}
	return s, nil
}

// IsWellFormedJSON checks only the syntax and nesting of a document, whatever its strings contain.
func IsWellFormedJSON(s string) bool { return !tooDeep(s) && json.Valid([]byte(s)) }

// tooDeep reports whether arrays and objects in s are nested deeper than maxNesting. s need not be valid JSON.
func tooDeep(s string) bool {
	// Counting is much faster than parsing, and rules out nearly every document.
	if strings.Count(s, "{")+strings.Count(s, "[") <= maxNesting {
		return false
	}

	depth := 0
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '"':
			i = ClosingQuote(s, i)
		case '[', '{':
			depth++
			if depth > maxNesting {
				return true
			}
		case ']', '}':
			depth--
		}
	}
	return false
}

// ClosingQuote returns the index of the quote that closes the JSON string at s[opening]. An unterminated
// string runs to len(s).
func ClosingQuote(s string, opening int) int {
	for i := opening + 1; i < len(s); i++ {
		switch s[i] {
		case '\\':
			// Skip the escaped byte, which may be a quote.
			i++
		case '"':
			return i
		}
	}
	return len(s)
}
