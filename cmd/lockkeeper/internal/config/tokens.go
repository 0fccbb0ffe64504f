package config

import "strings"

// These functions return the length of the YAML token at the start of a string, or 0 if there is none. They don't
// allocate, because a file can contain a million tokens.

// lengthBefore returns the index of the first character of s that is in ends, or len(s).
func lengthBefore(s, ends string) int {
	if i := strings.IndexAny(s, ends); i >= 0 {
		return i
	}

	return len(s)
}

// gapLength measures whitespace and comments.
func gapLength(s string) int {
	rest := strings.TrimLeft(s, " \t\n")
	for strings.HasPrefix(rest, "#") {
		rest = strings.TrimLeft(rest[lengthBefore(rest, "\n"):], " \t\n")
	}

	return len(s) - len(rest)
}

// markerLength measures a directive, or a document start or end marker.
func markerLength(s string) int {
	switch {
	case strings.HasPrefix(s, "%"):
		return len(strings.TrimSpace(s[:lengthBefore(s, "\n")]))
	case (strings.HasPrefix(s, "---") || strings.HasPrefix(s, "...")) && isBlankAt(s, 3):
		return 3
	}

	return 0
}

// quotedLength measures a quoted scalar, which may be unterminated.
func quotedLength(s string) int {
	if s == "" || (s[0] != '"' && s[0] != '\'') {
		return 0
	}

	for i := 1; i < len(s); i++ {
		switch {
		case s[0] == '"' && s[i:] == `\`:
			return i
		case s[0] == '"' && s[i] == '\\', s[0] == '\'' && strings.HasPrefix(s[i:], "''"):
			i++
		case s[i] == s[0]:
			return i + 1
		}
	}

	return len(s)
}
