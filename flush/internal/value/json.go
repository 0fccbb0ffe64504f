package value

import (
	"encoding/json"
	"fmt"
	"unicode/utf8"
)

// maxNesting is far below the nesting at which a database's parser gives up or runs out of stack.
const maxNesting = 500

// toJSON validates a document and returns it unchanged. Unless syntaxOnly is set, it also rejects the strings that
// PostgreSQL can't store, so that all databases accept the same documents.
func toJSON(s string, syntaxOnly bool) (any, error) {
	if syntaxOnly && !tooDeep(s) && json.Valid([]byte(s)) {
		return s, nil
	}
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
	if what := describeBadEscape(s); what != "" {
		return nil, fmt.Errorf("%s has %s in JSON", quote(s), what)
	}
	return s, nil
}

// tooDeep reports whether arrays and objects in s are nested deeper than maxNesting. s need not be valid JSON.
func tooDeep(s string) bool {
	depth := 0
	inString := false
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case inString && c == '\\':
			i++ // skip the escaped byte, which may be a quote
		case c == '"':
			inString = !inString
		case inString:
			continue
		case c == '[' || c == '{':
			depth++
			if depth > maxNesting {
				return true
			}
		case c == ']' || c == '}':
			depth--
		}
	}
	return false
}
