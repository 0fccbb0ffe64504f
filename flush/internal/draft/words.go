package draft

import (
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

var (
	wordBorder = regexp.MustCompile(`([\p{Ll}\d])(\p{Lu})`) // the "wC" in viewCount
	word       = regexp.MustCompile(`[\pL\d]+`)
	plainName  = regexp.MustCompile(`^[A-Za-z_]\w{0,62}$`) // an ASCII identifier of up to 63 bytes
)

// words returns the words of a name in lower case: those of viewCount are view and count.
func words(name string) []string {
	return word.FindAllString(strings.ToLower(wordBorder.ReplaceAllString(name, "$1 $2")), -1)
}

// foldName normalizes case and separators.
func foldName(name string) string { return strings.Join(words(name), "") }

// snakeCase returns a name that every database accepts, with room for a suffix, or "".
func snakeCase(name string) string {
	const maxBytes = 55 // PostgreSQL allows 63
	// MySQL allows no character above U+FFFF in a name. U+FFFF isn't a letter, so clamping turns them into word
	// separators.
	const maxRune = 0xffff
	name = strings.Map(func(r rune) rune { return min(r, maxRune) }, name)
	name = strings.Join(words(name), "_")
	return strings.ToValidUTF8(name[:min(len(name), maxBytes)], "")
}

// singular strips a plural ending. The result isn't always correct English, which doesn't matter when both sides of a
// comparison go through this function.
func singular(name string) string {
	if stem, found := strings.CutSuffix(name, "ies"); found {
		return stem + "y"
	}
	if strings.HasSuffix(name, "ss") || strings.HasSuffix(name, "us") {
		return name
	}
	return strings.TrimSuffix(name, "s")
}

// stems returns the words of a name in the singular. Numbers are left out.
func stems(name string) []string {
	return lists.Map(lists.Filter(words(name), func(w string) bool { return strings.Trim(w, "0123456789") != "" }), singular)
}

func hasAny(list, others []string) bool {
	return slices.ContainsFunc(others, func(word string) bool { return slices.Contains(list, word) })
}

func without(list, others []string) []string {
	return lists.Filter(list, func(word string) bool { return !slices.Contains(others, word) })
}

func lastOf(list []string) string {
	if len(list) == 0 {
		return ""
	}
	return list[len(list)-1]
}
