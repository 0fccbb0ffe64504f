package value

import (
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// escapeLen is the length of a Unicode escape sequence.
const escapeLen = len(`\u0000`)

// describeBadEscape describes the first escape sequence in s that PostgreSQL rejects, or returns "" if there is none.
// s must be valid JSON, so that every backslash starts a complete escape sequence.
func describeBadEscape(s string) string {
	const half = "half of a surrogate pair"
	for {
		i := strings.IndexByte(s, '\\')
		if i < 0 {
			return ""
		}
		s = s[i:]
		unit, ok := escapedUnit(s)
		if !ok {
			s = s[2:] // a short escape such as \n
			continue
		}
		s = s[escapeLen:]
		switch {
		case unit == 0:
			return `the escape \u0000`
		case isLowSurrogate(unit): // without a high one before it
			return half
		case isHighSurrogate(unit):
			low, ok := escapedUnit(s)
			if !ok || !isLowSurrogate(low) {
				return half
			}
			s = s[escapeLen:]
		}
	}
}

// UTF-16 encodes a character above U+FFFF as a high surrogate followed by a low one.
func isHighSurrogate(unit uint64) bool { return 0xD800 <= unit && unit <= 0xDBFF }
func isLowSurrogate(unit uint64) bool  { return 0xDC00 <= unit && unit <= 0xDFFF }

// escapedUnit returns the UTF-16 unit of the \u escape that s starts with.
func escapedUnit(s string) (uint64, bool) {
	if len(s) < escapeLen || s[0] != '\\' || s[1] != 'u' {
		return 0, false
	}
	unit, err := strconv.ParseUint(s[2:escapeLen], 16, 16)
	return unit, err == nil
}

// UnquoteJSON returns the contents of a valid JSON string. Unlike encoding/json, it never substitutes U+FFFD, because
// that is each column's decision: invalid bytes are kept, and a lone surrogate becomes three bytes that are not UTF-8.
func UnquoteJSON(raw string) string {
	// A backslash followed by letters[i] stands for meanings[i].
	const letters, meanings = `"\/bfnrt`, "\"\\/\b\f\n\r\t"
	s := raw[1 : len(raw)-1]
	if !strings.Contains(s, `\`) {
		return s
	}
	text := make([]byte, 0, len(s))
	for {
		i := strings.IndexByte(s, '\\')
		if i < 0 {
			return string(append(text, s...))
		}
		text = append(text, s[:i]...)
		if s[i+1] == 'u' {
			text, s = appendEscapedRune(text, s[i:])
			continue
		}
		text = append(text, meanings[strings.IndexByte(letters, s[i+1])])
		s = s[i+2:]
	}
}

// appendEscapedRune decodes the \u escape or the surrogate pair that s starts with.
func appendEscapedRune(text []byte, s string) (longer []byte, rest string) {
	unit, _ := escapedUnit(s)
	rest = s[escapeLen:]
	if !utf16.IsSurrogate(rune(unit)) {
		return utf8.AppendRune(text, rune(unit)), rest
	}
	low, _ := escapedUnit(rest) // 0 if no escape follows, which DecodeRune rejects
	if r := utf16.DecodeRune(rune(unit), rune(low)); r != utf8.RuneError {
		return utf8.AppendRune(text, r), rest[escapeLen:]
	}
	// Package utf8 won't encode a lone surrogate, so apply the three-byte UTF-8 encoding by hand.
	return append(text, 0xE0|byte(unit>>12), 0x80|byte(unit>>6)&0x3F, 0x80|byte(unit)&0x3F), rest
}
