package batch

import (
	"strings"
	"unicode"
)

// Target identifies the table row that an entry changes. Entries with the same target must be written in order. If the
// mapping doesn't determine a single row, the target is the entry's list or stream, or its field or member.
func (c *Change) Target() string {
	parts := []string{c.Route.Name}
	switch {
	case c.Route.NamesOneRow():
		for _, cell := range c.PrimaryKey() {
			parts = append(parts, FoldCell(cell))
		}
	case c.IsInSequence():
		parts = append(parts, c.Mark.Key)
	default:
		parts = append(parts, c.Mark.Key, c.ItemName())
	}
	return strings.Join(parts, "\x00")
}

// FoldKey removes the differences that common collations ignore: case, Latin accents and trailing spaces. The primary
// keys "José" and "jose" may name the same row, so they need the same target. If the column does distinguish them, the
// only cost is that one waits for the other.
func FoldKey(text string) string {
	text = strings.TrimRight(text, " ")
	text = FoldLetters(text)

	// The letter ß equals "s" in some collations and "ss" in others, so all three fold to "s".
	return strings.ReplaceAll(text, "ss", "s")
}

// FoldLetters returns text in lower case and without Latin accents.
func FoldLetters(text string) string { return strings.Map(foldLetter, text) }

// foldLetter returns a letter in lower case and without its accent. For a combining accent, it returns -1, which makes
// strings.Map drop it.
func foldLetter(r rune) rune {
	if unicode.Is(unicode.Mn, r) {
		return -1
	}
	if plain, ok := lookUpUnaccented(r, latinLetters, latinStart); ok {
		return plain
	}
	if plain, ok := lookUpUnaccented(r, additionalLatinLetters, additionalLatinStart); ok {
		return plain
	}
	return unicode.ToLower(r)
}

// lookUpUnaccented looks r up in a table that begins at the code point start.
func lookUpUnaccented(r rune, table string, start rune) (plain rune, ok bool) {
	i := int(r - start)
	if i < 0 || i >= len(table) || table[i] == '.' {
		return 0, false
	}
	return rune(table[i]), true
}

// Each table has one byte per code point: the unaccented letter, or a dot if there is none. For example, latinLetters
// begins with "aaaaaa.c" for ÀÁÂÃÄÅÆÇ.
const (
	latinStart   = 0xC0
	latinLetters = "" +
		"aaaaaa.ceeeeiiiidnooooo.ouuuuy.saaaaaa.ceeeeiiiidnooooo.ouuuuy.y" + // U+00C0
		"aaaaaaccccccccddddeeeeeeeeeegggggggghhhhiiiiiiiiii..jjkk.lllllll" + // U+0100
		"lllnnnnnn...oooooo..rrrrrrssssssssttttttuuuuuuuuuuuuwwyyyzzzzzzs" + // U+0140
		"................................oo.............uu..............." + // U+0180
		".............aaiioouuuuuuuuuu.aaaa....ggkkoooo..j...gg..nnaa..oo" + // U+01C0
		"aaaaeeeeiiiioooorrrruuuusstt..hh......aaeeooooooooyy" // U+0200

	additionalLatinStart   = 0x1E00
	additionalLatinLetters = "" +
		"aabbbbbbccddddddddddeeeeeeeeeeffgghhhhhhhhhhiiiikkkkkkllllllllmm" + // U+1E00
		"mmmmnnnnnnnnoooooooopppprrrrrrrrssssssssssttttttttuuuuuuuuuuvvvv" + // U+1E40
		"wwwwwwwwwwxxxxyyzzzzzzhtwy.s..s.aaaaaaaaaaaaaaaaaaaaaaaaeeeeeeee" + // U+1E80
		"eeeeeeeeiiiioooooooooooooooooooooooouuuuuuuuuuuuuuyyyyyyyy" // U+1EC0
)
