package config

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Comments can be in any encoding, but the parser rejects invalid UTF-8 and control characters even there. It also
// takes some characters for line breaks that editors don't, which would turn the rest of a comment into a setting. The
// parser therefore gets a mask in place of each such character, and a mask that ends up in a key or a value is an error.

// mask is a Unicode noncharacter, which the parser treats as ordinary text.
const mask = '\U0010FFFE'

// needsMask reports whether the character at the start of s must be hidden from the parser.
func needsMask(s string) bool {
	switch c, size := utf8.DecodeRuneInString(s); c {
	case '\x00', '\t', '\n': // a NUL indicates UTF-16, and is an error everywhere
		return false
	case '\u2028', '\u2029', '\uFFFE', '\uFFFF', mask:
		return true
	case utf8.RuneError:
		return size == 1
	default:
		return unicode.IsControl(c)
	}
}

// maskCharacters replaces each character that needs a mask, so that lines and columns keep their numbers.
func maskCharacters(text string) []byte {
	masked := make([]byte, 0, len(text))
	for i, c := range text {
		if needsMask(text[i:]) {
			c = mask
		}

		masked = utf8.AppendRune(masked, c)
	}

	return masked
}

// findMasked returns the first scalar in a tree that contains a mask, or nil.
func findMasked(n *node) *node {
	if strings.ContainsRune(n.Value, mask) {
		return n
	}

	for _, part := range n.Content {
		if found := findMasked(part); found != nil {
			return found
		}
	}

	return nil
}

// failAtMasked records an error for the first masked character from the start of a scalar.
func (r *reader) failAtMasked(n *node) {
	for line := n.Line; line <= len(r.lines); line++ {
		text := r.lines[line-1]
		column := 0
		for i, c := range text {
			column++
			isBeforeScalar := line == n.Line && column < n.Column
			if isBeforeScalar || !needsMask(text[i:]) {
				continue
			}

			message := fmt.Sprintf("unexpected invisible character %U; remove it, or write it as %+q", c, string(c))
			if c == utf8.RuneError {
				message = fmt.Sprintf("invalid UTF-8 byte 0x%X; save the file as UTF-8", text[i])
			}

			r.failAt(line, column, message)
			return
		}
	}
}
