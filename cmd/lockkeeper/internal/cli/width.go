package cli

import (
	"unicode"

	"golang.org/x/text/width"
)

// TextWidth returns the width of a text in terminal columns.
func TextWidth(text string) int {
	columns := 0
	for _, r := range text {
		columns += runeWidth(r)
	}

	return columns
}

func runeWidth(r rune) int {
	switch {
	case r < 0x300:
		return 1
	case unicode.In(r, unicode.Mn, unicode.Me, unicode.Cf), r >= 0x1160 && r <= 0x11ff: // accents, joiners, and the rest of a Korean syllable
		return 0
	}

	switch width.LookupRune(r).Kind() {
	case width.EastAsianWide, width.EastAsianFullwidth:
		return 2
	}

	return 1
}

// cutEnd returns the longest prefix of text that fits in the given number of columns.
func cutEnd(text string, columns int) string {
	for i, r := range text {
		columns -= runeWidth(r)
		if columns < 0 {
			return text[:i]
		}
	}

	return text
}

// cutBegin returns the longest suffix of text that fits in the given number of columns.
func cutBegin(text string, columns int) string {
	over := TextWidth(text) - columns
	for i, r := range text {
		if over <= 0 && runeWidth(r) > 0 { // an accent stays with its letter
			return text[i:]
		}

		over -= runeWidth(r)
	}

	return ""
}

// CutMiddle shortens text to the given width by eliding its middle, because names often differ at the end.
func CutMiddle(text string, columns int) string {
	const gap = "..."
	if TextWidth(text) <= columns {
		return text
	}

	head := (columns - len(gap) + 1) / 2
	return cutEnd(text, head) + gap + cutBegin(text, columns-len(gap)-head)
}
