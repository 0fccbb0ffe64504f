package route

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A SimilarKey is a Redis key that would match a pattern without the prefix or quotes that a framework added. For
// example, :1:views:7 is similar to the pattern views:{id}, and has the Prefix ":1:".
type SimilarKey struct {
	Key            string
	Prefix, Suffix string
}

var (
	// endOfPrefix requires a separator, so that reviews:7 is not mistaken for a prefixed views:7. Laravel may omit the
	// separator after "cache".
	endOfPrefix = regexp.MustCompile(`(?i)(cache|[^\pL\d])$`)

	// frameworkPrefix matches the key prefixes of Django (":1:"), Laravel ("shop_database_"), Rails ("shop_production:")
	// and Spring ("users::").
	frameworkPrefix = regexp.MustCompile(`(?i)^[^:]*:\d+:|laravel|[_-]database[_-]|(^|[_:-])cache[_:-]|(development|production|staging):|^[^:]+::`)
)

// IsBehindFramework reports whether keys begin with the prefix of a framework's cache.
func IsBehindFramework(p *rows.Pattern) bool { return frameworkPrefix.MatchString(p.Literals[0]) }

// SimilarPattern surrounds p with wildcards, so that a scan also returns the candidates for FindSimilar. The result is
// suitable only for searching.
func SimilarPattern(p *rows.Pattern) *rows.Pattern {
	// A scan puts a wildcard between consecutive literals, so an empty literal at each end allows any prefix and suffix.
	return &rows.Pattern{Literals: slices.Concat([]string{""}, p.Literals, []string{""})}
}

// FindSimilar reports whether a key differs from those of a pattern only by a prefix or by quotes.
func FindSimilar(p *rows.Pattern, key, ownPrefix string) (SimilarKey, bool) {
	_, matches := p.Match(key)
	if matches || len(key) > maxExampleBytes || isOwnKey(strings.TrimPrefix(key, "{"), ownPrefix) {
		return SimilarKey{}, false
	}
	// Try each nonempty prefix, shortest first, until the rest of the key matches the pattern.
	for start := 1; start < len(key); start++ {
		found := SimilarKey{Key: key, Prefix: key[:start]}
		if !strings.HasPrefix(key[start:], p.Literals[0]) {
			continue
		}
		if !endOfPrefix.MatchString(found.Prefix) && !found.IsSerialized() {
			continue
		}
		if strings.Count(found.Prefix, `"`) == 1 { // the prefix opens a quote, which the end of the key must close
			found.Suffix = `"`
		}
		inner, hasSuffix := strings.CutSuffix(key[start:], found.Suffix)
		if _, matches := p.Match(inner); matches && hasSuffix {
			return found, true
		}
	}
	return SimilarKey{}, false
}

// IsSerialized reports whether the prefix has bytes that no pattern can name.
func (s SimilarKey) IsSerialized() bool { return !utf8.ValidString(s.Prefix) }

// Wrap adds the key's prefix and suffix to a pattern, so that the pattern matches the key. It escapes braces in the
// prefix.
func (s SimilarKey) Wrap(pattern string) string {
	return strings.NewReplacer("{", "{{", "}", "}}").Replace(s.Prefix) + pattern + s.Suffix
}

// Describe says how the key differs from the pattern that the user has written. For a serialized key, it adds the remedy.
func (s SimilarKey) Describe(pattern string) string {
	difference := "the prefix " + strconv.Quote(s.Prefix)
	switch {
	case s.IsSerialized():
		difference = "a serializer's binary prefix, which a pattern can't express: have the application write its keys as text (in Spring, use StringRedisSerializer)"
	case s.Prefix == `"`:
		difference = "its quotes"
	}
	return fmt.Sprintf("no key matches %q, but %q differs only by %s", pattern, s.Key, difference)
}

// AdviseSimilar describes a key that is similar to those of the mapping, and says what to change in the file. It returns ""
// for other keys.
func (r *Route) AdviseSimilar(key string) string {
	pattern := r.Mapper.Keys.Text
	s, isSimilar := FindSimilar(r.Mapper.Keys, key, r.OwnPrefix)
	switch {
	case !isSimilar:
		return ""
	case s.IsSerialized():
		return s.Describe(pattern)
	default:
		return fmt.Sprintf("%s: write keys: %q in the mapping", s.Describe(pattern), s.Wrap(pattern))
	}
}
