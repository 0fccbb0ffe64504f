package sample

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

const uuidOrDay = `[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}|\d{4}-\d\d-\d\d`

// Two ways to cut a name into tokens. The 7 of user7 is a token only for Digits.
var (
	IDOrWord = regexp.MustCompile(uuidOrDay + `|[\pL\d.@+-]+`)
	Digits   = regexp.MustCompile(uuidOrDay + `|\d+`)
)

// wholeID matches a token that is entirely a number, a date or a UUID.
var wholeID = regexp.MustCompile(`^(?:\d+|\d{4}-\d\d-\d\d|[0-9a-f-]{36})$`)

// FormOfName replaces each ID token in a name with a wildcard. It returns "" if no pattern can express the result.
func FormOfName(name string, tokens *regexp.Regexp) string {
	if len(name) > MaxFieldBytes || !utf8.ValidString(name) || strings.Contains(name, Wildcard) {
		return ""
	}
	form := tokens.ReplaceAllStringFunc(name, func(token string) string { return wholeID.ReplaceAllString(token, Wildcard) })
	if form == name || strings.Contains(form, Wildcard+Wildcard) { // no ID, or two IDs without a separator
		return ""
	}
	return form
}

// LiteralsAroundIDs returns the text around the IDs that most names have in common, as in post_7 or 7::42, or nil.
func LiteralsAroundIDs(names []string, tokens *regexp.Regexp) []string {
	counts := make(map[string]int)
	for _, name := range names {
		form := FormOfName(name, tokens)
		counts[form]++
		if form != "" && counts[form] > len(names)/2 {
			return strings.Split(form, Wildcard)
		}
	}
	return nil
}

// LiteralsBetweenParts looks for a separator that occurs equally often in every string, and returns the literals of the
// resulting pattern. For ann|/home and bob|/cart, it returns {"", "|", ""}. It returns nil if there is no such separator.
func LiteralsBetweenParts(texts []string) []string {
	for _, separator := range []string{"::", "|", "\t", ";", ",", "#", "*", ":", "_"} {
		counts := slices.Compact(lists.Map(texts, func(text string) int { return strings.Count(text, separator) }))
		if len(counts) == 1 && counts[0] > 0 && counts[0] < MaxParts {
			return slices.Concat([]string{""}, slices.Repeat([]string{separator}, counts[0]), []string{""})
		}
	}
	return nil
}
