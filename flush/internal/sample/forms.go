package sample

import (
	"strings"
)

// A name's form is the name with each ID replaced by a wildcard, so article:7:views and article:8:views share a form. A
// form's literals are the text around its wildcards.

// Wildcard stands for an ID in a form. It isn't *, because names can contain that.
const Wildcard = "\x00"

// The limits of a form.
const (
	MaxFieldBytes = 200 // the maximum length of a field name
	MaxParts      = 8   // the maximum number of IDs in one name
)

// GlobOf converts a form to the syntax of --keys.
func GlobOf(form string) string {
	if !strings.Contains(form, Wildcard) { // escape braces, so that they aren't read as a placeholder
		return strings.NewReplacer("{", "{{", "}", "}}").Replace(form)
	}
	return strings.ReplaceAll(form, Wildcard, "*")
}

// FormOfKey returns a key with a wildcard for each number, date, UUID and hash in it. The version in Django's :1: stays.
func FormOfKey(key string) string {
	var form strings.Builder
	start := 0
	if len(key) > 3 && key[0] == ':' && key[2] == ':' {
		start = len(":1:")
	}
	form.WriteString(key[:start])
	for i := start; i < len(key); {
		end := endOfToken(key, i)
		token := key[i:end]
		letters := strings.TrimRight(token, "0123456789")
		switch {
		case isID(token):
			token = Wildcard
		case len(letters) > 2 && len(letters) < len(token) && !strings.ContainsAny(letters, "0123456789"): // user7, but not v2
			token = letters + Wildcard
		}
		form.WriteString(token)
		i = end
	}
	joined := form.String()
	for _, separator := range []string{"-", ".", "/"} { // a date, UUID or address is one ID, so *-*-* becomes *
		for strings.Contains(joined, Wildcard+separator+Wildcard) {
			joined = strings.ReplaceAll(joined, Wildcard+separator+Wildcard, Wildcard)
		}
	}
	return joined
}

const uuidLength = 36

// endOfToken returns the end of the UUID, word or single byte that begins at start.
func endOfToken(key string, start int) int {
	if startsWithUUID(key[start:]) {
		return start + uuidLength
	}
	end := start
	for end < len(key) && isAlphanumeric(key[end]) {
		end++
	}
	return max(end, start+1)
}

// startsWithUUID checks only for the hyphens of a UUID's 8-4-4-4-12 layout.
func startsWithUUID(s string) bool {
	return len(s) >= uuidLength && s[8] == '-' && s[13] == '-' && s[18] == '-' && s[23] == '-'
}

func isAlphanumeric(b byte) bool {
	return ('0' <= b && b <= '9') || ('a' <= b && b <= 'z') || ('A' <= b && b <= 'Z')
}

// isID reports whether a token is a number, a hexadecimal ID, or a long mixture of letters and digits.
func isID(token string) bool {
	const numerals, shortestHex, shortestMixture = "0123456789", 6, 12
	switch stem := strings.TrimRight(token, numerals); {
	case stem == "":
		return true
	case len(token) >= shortestHex && strings.Trim(token, numerals+"abcdefABCDEF") == "":
		return len(token) > shortestHex || strings.ContainsAny(token, numerals) // facade is a word
	default:
		// Neither leaderboard2024 (digits only at the end) nor oauth2sessions (one digit) is an ID.
		hasSeveralDigits := strings.IndexAny(token, numerals) < strings.LastIndexAny(token, numerals)
		return len(token) >= shortestMixture && strings.ContainsAny(stem, numerals) && hasSeveralDigits
	}
}
