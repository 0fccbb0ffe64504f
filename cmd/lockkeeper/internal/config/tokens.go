package config

import "strings"

// These functions return the length of the token of YAML with which a text begins, or 0. They allocate
// nothing, because a file can have a million tokens.

// lengthBefore returns the length of the text before the first of some characters.
func lengthBefore(s, ends string) int {
	if i := strings.IndexAny(s, ends); i >= 0 {
		return i
	}

	return len(s)
}

// gapLength is for white space and comments.
func gapLength(s string) int {
	rest := strings.TrimLeft(s, " \t\n")
	for strings.HasPrefix(rest, "#") {
		rest = strings.TrimLeft(rest[lengthBefore(rest, "\n"):], " \t\n")
	}

	return len(s) - len(rest)
}

// markerLength is for a directive, and for the beginning or end of a document.
func markerLength(s string) int {
	switch {
	case strings.HasPrefix(s, "%"):
		return len(strings.TrimSpace(s[:lengthBefore(s, "\n")]))
	case (strings.HasPrefix(s, "---") || strings.HasPrefix(s, "...")) && isBlankAt(s, 3):
		return 3
	}

	return 0
}

// quotedLength is for a text in quotes, which may lack the closing one.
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
