package configguard

import (
	"strings"
	"unicode"
)

// IsMisspelt reports whether two names differ by a typo in one word: two letters are swapped, one is missing
// or wrong, or a long word lacks two inner letters. A different digit, first letter or very short word
// doesn't count, because such differences are usually intended, as in user_id and user_ip.
func IsMisspelt(a, b string) bool {
	d := findDifference(a, b)
	if strings.ContainsAny(d.shorter, digits) || strings.ContainsAny(d.longer, digits) {
		return false
	}

	wordLength := d.lettersBefore + len(d.longer) + d.lettersAfter
	keepsFirstLetter := d.lettersBefore > 0
	keepsLastLetter := d.lettersAfter > 0

	// Each kind of typo has its own minimum word length. The examples misspell "amount".
	switch {
	case d.swapsTwoLetters(): // amuont
		return wordLength >= 3
	case d.omitsLetters(1): // amont
		return wordLength >= 4
	case d.replacesOneLetter(): // amaunt
		return wordLength >= 5 && keepsFirstLetter
	case d.omitsLetters(2): // amnt
		return wordLength >= 6 && keepsFirstLetter && keepsLastLetter
	}
	return false
}

const (
	digits    = "0123456789"
	lowerCase = "abcdefghijklmnopqrstuvwxyz"
)

// A difference is what remains of two names without their common prefix and suffix. For net_amuont and
// net_amount, that is "uo" and "ou", with two letters of the same word on each side.
type difference struct {
	shorter       string
	longer        string
	lettersBefore int
	lettersAfter  int
}

func findDifference(a, b string) difference {
	if len(a) > len(b) {
		a, b = b, a
	}

	prefix := commonPrefix(a, b)
	a = strings.TrimPrefix(a, prefix)
	b = strings.TrimPrefix(b, prefix)
	suffix := commonSuffix(a, b)
	return difference{
		shorter:       strings.TrimSuffix(a, suffix),
		longer:        strings.TrimSuffix(b, suffix),
		lettersBefore: len(prefix) - len(strings.TrimRight(prefix, lowerCase)),
		lettersAfter:  len(suffix) - len(strings.TrimLeft(suffix, lowerCase)),
	}
}

func commonPrefix(shorter, longer string) string {
	n := 0
	for n < len(shorter) && shorter[n] == longer[n] {
		n++
	}
	return shorter[:n]
}

func commonSuffix(shorter, longer string) string {
	n := 0
	for n < len(shorter) && shorter[len(shorter)-1-n] == longer[len(longer)-1-n] {
		n++
	}
	return shorter[len(shorter)-n:]
}

func (d difference) swapsTwoLetters() bool {
	if len(d.shorter) != 2 || len(d.longer) != 2 {
		return false
	}
	return d.shorter[0] == d.longer[1] && d.shorter[1] == d.longer[0]
}

func (d difference) omitsLetters(n int) bool { return d.shorter == "" && len(d.longer) == n }

func (d difference) replacesOneLetter() bool { return len(d.shorter) == 1 && len(d.longer) == 1 }

// startsWithMisspelling reports whether a JSON path begins with a misspelling of an object's name, as usr.id does
// for user.
func startsWithMisspelling(path, object string) bool {
	steps := strings.Split(path, ".")
	objectDepth := 1 + strings.Count(object, ".")
	if len(steps) <= objectDepth {
		return false
	}
	start := strings.Join(steps[:objectDepth], ".")

	// An entry has few objects, so a missing letter counts even in a name that is too short for IsMisspelt.
	return lacksOneLetterOf(start, object) || IsMisspelt(start, object)
}

func lacksOneLetterOf(typed, name string) bool {
	for i, letter := range name {
		if unicode.IsLetter(letter) && name[:i]+name[i+1:] == typed {
			return true
		}
	}
	return false
}
