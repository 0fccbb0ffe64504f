package value

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// escapeLen is the length of a Unicode escape sequence.
const escapeLen = len(`\u0000`)

// checkEscapes returns an error for the first escape sequence that PostgreSQL rejects. The document must be
// valid JSON, so that every backslash starts a complete escape sequence.
func checkEscapes(document string) error {
	rest := document
	for {
		backslash := strings.IndexByte(rest, '\\')
		if backslash < 0 {
			return nil
		}

		var r rune
		r, rest = decodeEscape(rest[backslash:])
		if r == 0 {
			return fmt.Errorf(`%s has the escape \u0000 in JSON`, quote(document))
		}
		if utf16.IsSurrogate(r) {
			return fmt.Errorf("%s has half of a surrogate pair in JSON", quote(document))
		}
	}
}

// UnquoteJSON returns the contents of a valid JSON string. Unlike encoding/json, it never substitutes U+FFFD, because
// that is each column's decision: invalid bytes are kept, and a lone surrogate becomes three bytes that are not UTF-8.
func UnquoteJSON(raw string) string {
	rest := raw[1 : len(raw)-1]
	if !strings.Contains(rest, `\`) {
		return rest
	}

	text := make([]byte, 0, len(rest))
	for {
		backslash := strings.IndexByte(rest, '\\')
		if backslash < 0 {
			return string(append(text, rest...))
		}
		text = append(text, rest[:backslash]...)

		var r rune
		r, rest = decodeEscape(rest[backslash:])
		text = appendRuneOrSurrogate(text, r)
	}
}

// decodeEscape decodes the valid escape sequence that s starts with.
//
// JSON writes a character above U+FFFF as a pair of UTF-16 surrogates, such as \ud83d\ude00. Both are decoded
// together, so r is a surrogate only if its partner is missing.
func decodeEscape(s string) (r rune, rest string) {
	first, isUnicode := parseUnicodeEscape(s)
	if !isUnicode {
		return unescapeLetter(s[1]), s[len(`\n`):]
	}
	rest = s[escapeLen:]
	if !utf16.IsSurrogate(first) {
		return first, rest
	}

	if second, ok := parseUnicodeEscape(rest); ok {
		if combined := utf16.DecodeRune(first, second); combined != utf8.RuneError {
			return combined, rest[escapeLen:]
		}
	}
	return first, rest
}

// parseUnicodeEscape returns the value of the \uXXXX escape that s starts with, if there is one.
func parseUnicodeEscape(s string) (rune, bool) {
	if len(s) < escapeLen || !strings.HasPrefix(s, `\u`) {
		return 0, false
	}
	unit, err := strconv.ParseUint(s[len(`\u`):escapeLen], 16, 16)
	return rune(unit), err == nil
}

// unescapeLetter returns the character that c stands for after a backslash. A quote, slash or backslash
// stands for itself.
func unescapeLetter(c byte) rune {
	switch c {
	case 'b':
		return '\b'
	case 'f':
		return '\f'
	case 'n':
		return '\n'
	case 'r':
		return '\r'
	case 't':
		return '\t'
	}
	return rune(c)
}

// appendRuneOrSurrogate is like utf8.AppendRune, but doesn't replace a surrogate with U+FFFD.
func appendRuneOrSurrogate(text []byte, r rune) []byte {
	if !utf16.IsSurrogate(r) {
		return utf8.AppendRune(text, r)
	}
	// This is the three-byte layout of UTF-8: 1110xxxx 10xxxxxx 10xxxxxx.
	return append(text, 0xE0|byte(r>>12), 0x80|byte(r>>6)&0x3F, 0x80|byte(r)&0x3F)
}
