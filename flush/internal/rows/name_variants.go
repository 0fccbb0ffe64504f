package rows

import (
	"strings"
	"unicode"
	"unicode/utf8"
)

// isVariantOf reports whether name is the field in another case, with other separators, or inside the quotes or
// bytes of a serializer. With allowAffixes, it may also have a separate prefix or suffix, as in "user.name" or "_name".
func isVariantOf(field, name string, allowAffixes bool) bool {
	normalField := normalizeName(field)
	switch {
	case normalField == "":
		return false
	case isRespelling(name, normalField):
		return true
	case isWrappedName(name):
		return kryoNameContains(name, normalField) || nameContains(name, normalField)
	default:
		return allowAffixes && nameContains(name, normalField)
	}
}

// IsRespelled reports whether name differs from field only in case and separators, as viewCount does from view_count.
func IsRespelled(field, name string) bool { return isRespelling(name, normalizeName(field)) }

// isRespelling reports whether name differs from a normalized field only in case and separators, including dots.
func isRespelling(name, normalField string) bool {
	return normalizeName(name) == normalField || normalizePath(name) == normalField
}

// normalizePath is like normalizeName, but also treats dots as separators.
func normalizePath(path string) string { return normalizeName(strings.ReplaceAll(path, ".", "_")) }

// isWrappedName reports whether a name has quotes or binary data, which suggests that a serializer wrote it.
func isWrappedName(name string) bool {
	return !utf8.ValidString(name) || strings.ContainsFunc(name, isQuoteOrUnprintable)
}

// nameContains reports whether a normalized field is a separate word in name, which may be UTF-8 or UTF-16.
func nameContains(name, normalField string) bool {
	// UTF-16 adds a zero byte to each ASCII character.
	fromUTF16 := strings.ReplaceAll(name, "\x00", "")
	return hasWord(normalizeName(name), normalField) || hasWord(normalizeName(fromUTF16), normalField)
}

// kryoNameContains is like nameContains for a nonempty name written by Kryo. That Java serializer terminates a
// string by setting the high bit of its last byte.
func kryoNameContains(name, normalField string) bool {
	const highBit = 0x80

	last := len(name) - 1
	if name[last]&highBit == 0 {
		return false
	}
	decoded := name[:last] + string(name[last]&^highBit)
	return hasWord(normalizeName(decoded), normalField)
}

func isQuoteOrUnprintable(r rune) bool { return r == '"' || r == '\'' || !unicode.IsPrint(r) }

// normalizeName converts a name to lower case and removes the separators between words, so that user_name, userName and
// User-Name are equal. It keeps separators at either end and between digits, as in _name and 1_2.
func normalizeName(name string) string {
	name = strings.ToLower(strings.TrimSpace(name))
	if !strings.ContainsAny(name, "_- ") {
		return name
	}

	var folded strings.Builder
	previous := rune(0)
	for i, r := range name {
		if r == '_' || r == '-' || r == ' ' {
			next, _ := utf8.DecodeRuneInString(name[i+1:])
			if separatesWords(previous, next) {
				continue
			}
		}
		folded.WriteRune(r)
		previous = r
	}
	return folded.String()
}

// separatesWords reports whether a separator with these neighbors stands between words, as in a_b or a_1, but
// not in 1_2.
func separatesWords(before, after rune) bool {
	if !isInWord(before) || !isInWord(after) {
		return false
	}
	return unicode.IsLetter(before) || unicode.IsLetter(after)
}

func isInWord(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) }

// hasWord reports whether text has the word with no letter or digit next to it.
func hasWord(text, word string) bool {
	searchFrom := 0
	for {
		offset := strings.Index(text[searchFrom:], word)
		if offset < 0 {
			return false
		}
		start := searchFrom + offset
		end := start + len(word)

		before, _ := utf8.DecodeLastRuneInString(text[:start])
		after, _ := utf8.DecodeRuneInString(text[end:])
		if !isInWord(before) && !isInWord(after) {
			return true
		}
		searchFrom = start + 1
	}
}
