package sample

import (
	"regexp"
	"strings"
	"unicode/utf8"
)

// This file finds a pattern in the content of Redis keys, such as the hash fields post_7 and post_8. A pattern is
// given by its literals, the text around its wildcards: post_* has the literals "post_" and "".

const uuidOrDay = `[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\d`

// Two ways to cut a name into tokens. The 7 of user7 is a token only for Digits.
var (
	IDOrWord = regexp.MustCompile(uuidOrDay + `|[\pL\d.@+-]+`)
	Digits   = regexp.MustCompile(uuidOrDay + `|\d+`)
)

// wholeID matches a token that is entirely a number, a date or a UUID.
var wholeID = regexp.MustCompile(`^(?:\d+|\d{4}-\d\d-\d\d|[0-9a-f-]{36})$`)

// FormOfName replaces each ID token in a name with a wildcard. It returns "" if no pattern can express the
// result.
func FormOfName(name string, tokens *regexp.Regexp) string {
	if len(name) > MaxFieldBytes || !utf8.ValidString(name) || strings.Contains(name, Wildcard) {
		return ""
	}

	form := tokens.ReplaceAllStringFunc(name, wildcardIfID)
	hasID := form != name
	hasAdjacentIDs := strings.Contains(form, Wildcard+Wildcard)
	if !hasID || hasAdjacentIDs {
		return ""
	}
	return form
}

func wildcardIfID(token string) string {
	if wholeID.MatchString(token) {
		return Wildcard
	}
	return token
}

// LiteralsAroundIDs returns the text around the IDs that most names have in common, as in post_7 or 7::42, or
// nil.
func LiteralsAroundIDs(names []string, tokens *regexp.Regexp) []string {
	counts := make(map[string]int)
	for _, name := range names {
		form := FormOfName(name, tokens)
		if form == "" {
			continue
		}
		counts[form]++
		if counts[form] > len(names)/2 {
			return strings.Split(form, Wildcard)
		}
	}
	return nil
}

// LiteralsBetweenParts looks for a separator that occurs equally often in every string, and returns the
// literals of the resulting pattern. For ann|/home and bob|/cart, it returns {"", "|", ""}. It returns nil if
// there is no such separator.
func LiteralsBetweenParts(texts []string) []string {
	for _, separator := range []string{"::", "|", "\t", ";", ",", "#", "*", ":", "_"} {
		count, isUniform := countInEach(texts, separator)
		if isUniform && count > 0 && count < MaxParts {
			form := Wildcard + strings.Repeat(separator+Wildcard, count)
			return strings.Split(form, Wildcard)
		}
	}
	return nil
}

// countInEach returns how often a separator occurs in each text, provided that it is the same for all.
func countInEach(texts []string, separator string) (count int, isUniform bool) {
	if len(texts) == 0 {
		return 0, false
	}
	count = strings.Count(texts[0], separator)
	for _, text := range texts[1:] {
		if strings.Count(text, separator) != count {
			return 0, false
		}
	}
	return count, true
}
