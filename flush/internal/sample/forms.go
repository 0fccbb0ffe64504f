package sample

import (
	"strings"
)

// A name's form is the name with each ID replaced by a wildcard, so article:7:views and article:8:views share
// a form.

// Wildcard stands for an ID in a form. It isn't *, because names can contain that.
const Wildcard = "\x00"

// The limits of a form.
const (
	MaxFieldBytes = 200 // the maximum length of a field name
	MaxParts      = 8   // the maximum number of IDs in one name
)

// FormOfKey returns a key with a wildcard for each number, date, UUID and hash in it. The version in Django's
// :1: stays.
func FormOfKey(key string) string {
	version, rest := cutDjangoVersion(key)

	var form strings.Builder
	form.WriteString(version)
	for rest != "" {
		token := firstToken(rest)
		rest = rest[len(token):]

		if isID(token) {
			form.WriteString(Wildcard)
		} else if word, ok := cutTrailingID(token); ok {
			form.WriteString(word + Wildcard)
		} else {
			form.WriteString(token)
		}
	}
	return collapseWildcards(form.String())
}

// cutDjangoVersion splits off the version that Django's cache puts before its keys, as in :1:views:7.
func cutDjangoVersion(key string) (version, rest string) {
	const length = len(":1:")
	if len(key) > length && key[0] == ':' && key[length-1] == ':' {
		return key[:length], key[length:]
	}
	return "", key
}

const uuidLength = 36

// firstToken returns the UUID, word or single byte with which s begins.
func firstToken(s string) string {
	if startsWithUUID(s) {
		return s[:uuidLength]
	}
	length := 0
	for length < len(s) && isAlphanumeric(s[length]) {
		length++
	}
	return s[:max(length, 1)]
}

// startsWithUUID checks only for the hyphens of a UUID's 8-4-4-4-12 layout.
func startsWithUUID(s string) bool {
	return len(s) >= uuidLength && s[8] == '-' && s[13] == '-' && s[18] == '-' && s[23] == '-'
}

func isAlphanumeric(b byte) bool {
	return ('0' <= b && b <= '9') || ('a' <= b && b <= 'z') || ('A' <= b && b <= 'Z')
}

// The characters of numeric and hexadecimal IDs.
const (
	numerals    = "0123456789"
	hexNumerals = numerals + "abcdefABCDEF"
)

// isID reports whether a token is a number, a hexadecimal ID, or a long mixture of letters and digits.
func isID(token string) bool {
	if consistsOf(token, numerals) {
		return true
	}

	const shortestHex = 6
	if len(token) >= shortestHex && consistsOf(token, hexNumerals) {
		// Six letters without a digit may be a word, such as facade.
		return len(token) > shortestHex || hasDigit(token)
	}

	// Neither leaderboard2024 (digits only at the end) nor oauth2sessions (one digit) is an ID.
	const shortestMixture = 12
	if len(token) < shortestMixture {
		return false
	}
	hasInnerDigit := hasDigit(strings.TrimRight(token, numerals))
	hasSeveralDigits := strings.IndexAny(token, numerals) < strings.LastIndexAny(token, numerals)
	return hasInnerDigit && hasSeveralDigits
}

func consistsOf(s, characters string) bool { return strings.TrimRight(s, characters) == "" }

func hasDigit(s string) bool { return strings.ContainsAny(s, numerals) }

// cutTrailingID returns the word of a token such as user7. The number after a shorter word, as in v2, isn't
// an ID.
func cutTrailingID(token string) (word string, ok bool) {
	const shortestWord = 3
	word = strings.TrimRight(token, numerals)
	endsInNumber := len(word) < len(token)
	return word, endsInNumber && len(word) >= shortestWord && !hasDigit(word)
}

// collapseWildcards turns *-*-* into *, because a date, UUID or address is a single ID.
func collapseWildcards(form string) string {
	for _, separator := range []string{"-", ".", "/"} {
		pair := Wildcard + separator + Wildcard
		for strings.Contains(form, pair) {
			form = strings.ReplaceAll(form, pair, Wildcard)
		}
	}
	return form
}
