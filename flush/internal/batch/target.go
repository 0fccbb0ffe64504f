package batch

import (
	"strings"
	"unicode"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// target identifies the row that an entry changes. If the mapping does not say which that is, entries keep the order
// that Redis gives them: within their list or stream, or within their field or member.
func (r *Row) target() string {
	parts := []string{r.Route.Name}
	if !r.Route.NamesOneRow() {
		parts = append(parts, r.Mark.Key)
		if !r.IsInSequence() {
			parts = append(parts, r.ItemName())
		}
		return strings.Join(parts, "\x00")
	}
	for _, v := range r.Key() {
		parts = append(parts, FoldKey(value.Spell(v)))
	}
	return strings.Join(parts, "\x00")
}

// FoldKey removes what the usual collations ignore: case, accents of Latin letters, and spaces at the end. If a column
// tells such keys apart, one of them only waits without need.
func FoldKey(text string) string {
	return strings.ReplaceAll(strings.Map(foldLetter, strings.TrimRight(text, " ")), "ss", "s")
}

// These have the plain letter for each code point from U+00C0 on, and from U+1E00 on, or a dot if there is none.
const (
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
		return -1
	case r >= 0xC0 && int(r-0xC0) < len(latinLetters):
		plain = latinLetters[r-0xC0]
	case r >= 0x1E00 && int(r-0x1E00) < len(additionalLatinLetters):
		plain = additionalLatinLetters[r-0x1E00]
	}
	if plain == '.' {
		return unicode.ToLower(r)
	}
	return rune(plain)
}
