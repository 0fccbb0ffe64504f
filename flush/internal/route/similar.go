package route

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// A SimilarKey is a Redis key that would match a pattern without the prefix or quotes that a framework added.
// For example, :1:views:7 is similar to the pattern views:{id}, and has the Prefix ":1:".
type SimilarKey struct {
	Key            string
	Prefix, Suffix string
}

var (
	// endOfPrefix requires a separator, so that reviews:7 is not mistaken for a prefixed views:7. Laravel may
	// omit the separator after "cache".
	endOfPrefix = regexp.MustCompile(`(?i)(cache|[^\pL\d])$`)

	// frameworkPrefix matches the key prefixes that web frameworks add.
	frameworkPrefix = regexp.MustCompile(`(?i)` +
		`^[^:]*:\d+:` + // Django, as in ":1:"
		`|laravel|[_-]database[_-]` + // Laravel, as in "shop_database_"
		`|(^|[_:-])cache[_:-]` + // any cache, as in "shop_cache:"
		`|(development|production|staging):` + // Rails, as in "shop_production:"
		`|^[^:]+::`) // Spring, as in "users::"

	// applicationPrefix matches the start of an application's own keys that resemble a framework's.
	applicationPrefix = regexp.MustCompile(`^cache:$` + // as in cache:user:7
		`|^[^:]+:([02-9]|\d\d+):`) // as in user:7:reports; Django's version is usually 1
)

// HasFrameworkPrefix reports whether keys begin with the prefix of a framework's cache.
func HasFrameworkPrefix(p *rows.Pattern) bool { return frameworkPrefix.MatchString(p.Literals[0]) }

// SimilarPattern surrounds p with wildcards, so that a scan also returns the candidates for FindSimilar. The
// result is suitable only for searching.
func SimilarPattern(p *rows.Pattern) *rows.Pattern {
	// A scan puts a wildcard between consecutive literals, so an empty literal at each end allows any prefix and
	// suffix.
	return &rows.Pattern{Literals: slices.Concat([]string{""}, p.Literals, []string{""})}
}

// FindSimilar reports whether a key differs from those of a pattern only by a prefix or by quotes.
func FindSimilar(p *rows.Pattern, key, ownPrefix string) (SimilarKey, bool) {
	if _, matches := p.Match(key); matches {
		return SimilarKey{}, false
	}

	// Skip keys that are too long to show in a message, and Lockkeeper's own keys. Those start with ownPrefix,
	// possibly inside a hash tag.
	withoutBrace := strings.TrimPrefix(key, "{")
	if len(key) > maxExampleBytes || isOwnKey(withoutBrace, ownPrefix) {
		return SimilarKey{}, false
	}

	// Try each nonempty prefix, shortest first.
	for length := 1; length < len(key); length++ {
		if similar, ok := matchAfterPrefix(p, key, length); ok {
			return similar, true
		}
	}
	return SimilarKey{}, false
}

// matchAfterPrefix reports whether key consists of a plausible prefix of the given length and a match of p.
func matchAfterPrefix(p *rows.Pattern, key string, length int) (SimilarKey, bool) {
	prefix, rest := key[:length], key[length:]
	if !strings.HasPrefix(rest, p.Literals[0]) {
		return SimilarKey{}, false
	}

	similar := SimilarKey{Key: key, Prefix: prefix}
	isPlausible := endOfPrefix.MatchString(prefix) || similar.IsSerialized()
	if !isPlausible {
		return SimilarKey{}, false
	}

	// If the prefix opens a quote, the end of the key must close it.
	if strings.Count(prefix, `"`) == 1 {
		similar.Suffix = `"`
	}
	inner, hasSuffix := strings.CutSuffix(rest, similar.Suffix)
	if !hasSuffix {
		return SimilarKey{}, false
	}

	_, matches := p.Match(inner)
	return similar, matches
}

// IsSerialized reports whether the prefix is binary data, which can't be written in a pattern.
func (s SimilarKey) IsSerialized() bool { return !utf8.ValidString(s.Prefix) }

// IsFromFramework reports whether the prefix is one that a known framework or serializer adds.
func (s SimilarKey) IsFromFramework() bool {
	if s.IsSerialized() || s.Suffix != "" {
		return true
	}
	return frameworkPrefix.MatchString(s.Prefix) && !applicationPrefix.MatchString(s.Prefix)
}

// Wrap adds the key's prefix and suffix to a pattern, so that the pattern matches the key. It escapes braces
// in the prefix.
func (s SimilarKey) Wrap(pattern string) string {
	return strings.NewReplacer("{", "{{", "}", "}}").Replace(s.Prefix) + pattern + s.Suffix
}

// Describe says how the key differs from the pattern that the user has written. For a serialized key, it adds
// the remedy. It omits the key's ID, which can be a secret such as a session token.
func (s SimilarKey) Describe(pattern string) string {
	difference := "the prefix " + strconv.Quote(s.Prefix)
	switch {
	case s.IsSerialized():
		difference = "a serializer's binary prefix, which a pattern can't express: " +
			"have the application write its keys as text (in Spring, use StringRedisSerializer)"
	case s.Prefix == `"`:
		difference = "its quotes"
	}
	return fmt.Sprintf("no key matches %q, but %q differs only by %s", pattern, s.Prefix+pattern+s.Suffix, difference)
}

// Remedy says how to make a mapping's pattern match the key. It returns "" if no pattern can.
func (s SimilarKey) Remedy(pattern string) string {
	if s.IsSerialized() {
		return ""
	}
	return fmt.Sprintf("if that key is meant, write keys: %q in the mapping", s.Wrap(pattern))
}

// AdviseSimilar describes a key that is similar to those of the mapping, and says what to change in the file.
// It returns "" for other keys.
func (r *Route) AdviseSimilar(key string) string {
	pattern := r.Mapper.Keys.Text
	s, isSimilar := FindSimilar(r.Mapper.Keys, key, r.OwnPrefix)
	if !isSimilar {
		return ""
	}
	return flushstate.Finding{Problem: s.Describe(pattern), Remedy: s.Remedy(pattern)}.String()
}
