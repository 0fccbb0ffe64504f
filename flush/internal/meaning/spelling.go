package meaning

import (
	"strings"
	"unicode"
)

// IsMisspelt reports whether two names differ by a typo in one word: two letters are swapped, one is missing or wrong,
// or a long word lacks two inner letters. A different digit, first letter or very short word doesn't count, because
// such differences are usually intended, as in user_id and user_ip.
func IsMisspelt(a, b string) bool {
	if len(a) > len(b) {
		a, b = b, a
	}
	var start, end int // the lengths of the common prefix and suffix
	for start < len(a) && a[start] == b[start] {
		start++
	}
	for start+end < len(a) && a[len(a)-1-end] == b[len(b)-1-end] {
		end++
	}
	const lowerCase = "abcdefghijklmnopqrstuvwxyz"
	before := start - len(strings.TrimRight(b[:start], lowerCase))
	after := end - len(strings.TrimLeft(b[len(b)-end:], lowerCase))
	// Keep only the parts that differ. before and after count the letters around them in the same word.
	a = a[start : len(a)-end]
	b = b[start : len(b)-end]
	wordLength := before + len(b) + after
	switch {
	case wordLength < 3, strings.ContainsAny(a+b, "0123456789"):
		return false
	case len(a) == len(b):
		hasWrongLetter := len(a) == 1 && wordLength > 4 && before > 0    // amaunt
		hasSwappedLetters := len(a) == 2 && a[0] == b[1] && a[1] == b[0] // amuont
		return hasWrongLetter || hasSwappedLetters
	}
	lacksOneLetter := len(b) == 1 && wordLength > 3                                  // amont
	lacksTwoInnerLetters := len(b) == 2 && wordLength > 5 && before > 0 && after > 0 // amnt
	return a == "" && (lacksOneLetter || lacksTwoInnerLetters)
}

// isMisspeltStep reports whether a JSON path begins with a misspelling of an object's name, as usr.id does for user. An
// entry has few objects, so even a short name counts if the path lacks one of its letters.
func isMisspeltStep(path, object string) bool {
	steps := strings.Split(path, ".")
	depth := 1 + strings.Count(object, ".")
	if len(steps) <= depth {
		return false
	}
	start := strings.Join(steps[:depth], ".")
	for i, letter := range object {
		if unicode.IsLetter(letter) && object[:i]+object[i+1:] == start {
			return true
		}
	}
	return IsMisspelt(start, object)
}
