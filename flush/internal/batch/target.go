package batch

import (
	"strings"
	"unicode"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Target identifies the table row that an entry changes. Entries with the same target must be written in order. If the
// mapping doesn't determine a single row, the target is the entry's list or stream, or its field or member.
func (c *Change) Target() string {
	parts := []string{c.Route.Name}
	if !c.Route.NamesOneRow() {
		parts = append(parts, c.Mark.Key)
		if !c.IsInSequence() {
			parts = append(parts, c.ItemName())
		}
		return strings.Join(parts, "\x00")
	}
	for _, v := range c.PrimaryKey() {
		parts = append(parts, FoldKey(value.PlainText(v)))
	}
	return strings.Join(parts, "\x00")
}

// FoldKey removes the differences that common collations ignore: case, Latin accents and trailing spaces. If a column
// does distinguish two such keys, the only cost is that one waits for the other.
func FoldKey(text string) string {
	text = strings.TrimRight(text, " ")
	text = strings.Map(foldLetter, text)
	return strings.ReplaceAll(text, "ss", "s") // ß equals "s" in some collations and "ss" in others
}

// The tables give the unaccented letter for each code point from their start, or a dot if there is none.
const (
	latinStart           = 0xC0
	additionalLatinStart = 0x1E00

	latinLetters = "aaaaaa.ceeeeiiiidnooooo.ouuuuy.saaaaaa.ceeeeiiiidnooooo.ouuuuy.yaaaaaaccccccccddddeeeeeeeeeegggggggghhhhiiiiiiiiii..jjkk.lllllll" +
		"lllnnnnnn...oooooo..rrrrrrssssssssttttttuuuuuuuuuuuuwwyyyzzzzzzs................................oo.............uu..............." +
		".............aaiioouuuuuuuuuu.aaaa....ggkkoooo..j...gg..nnaa..ooaaaaeeeeiiiioooorrrruuuusstt..hh......aaeeooooooooyy"
	additionalLatinLetters = "aabbbbbbccddddddddddeeeeeeeeeeffgghhhhhhhhhhiiiikkkkkkllllllllmmmmmmnnnnnnnnoooooooopppprrrrrrrrssssssssssttttttttuuuuuuuuuuvvvv" +
		"wwwwwwwwwwxxxxyyzzzzzzhtwy.s..s.aaaaaaaaaaaaaaaaaaaaaaaaeeeeeeeeeeeeeeeeiiiioooooooooooooooooooooooouuuuuuuuuuuuuuyyyyyyyy"
)

func foldLetter(r rune) rune {
	plain := byte('.')
	switch {
	case unicode.Is(unicode.Mn, r):
		return -1 // drop combining accents
	case r >= latinStart && int(r-latinStart) < len(latinLetters):
		plain = latinLetters[r-latinStart]
	case r >= additionalLatinStart && int(r-additionalLatinStart) < len(additionalLatinLetters):
		plain = additionalLatinLetters[r-additionalLatinStart]
	}
	if plain == '.' {
		return unicode.ToLower(r)
	}
	return rune(plain)
}
