package route

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// maxExampleBytes limits the name of a key in a report.
const maxExampleBytes = 200

// Unmatched counts the keys that have a mapping's key prefix but match no mapping.
type Unmatched struct {
	Keys    int
	Example string // see Route.HideTokens
}

// UnmatchedKeys examines the Redis keys that a scan finds but no mapping matches, because they may point to a
// mistake in a pattern. For the pattern user:{id}:likes, it can do two things:
//
//   - Count keys that have the same prefix, such as user:7:like.
//   - Suggest a corrected pattern when it sees a SimilarKey, such as app:user:7:likes.
//
// The zero value does neither.
type UnmatchedKeys struct {
	candidates Routes // the routes that a key can be attributed to, longest key prefix first
	counted    Routes // the candidates whose prefixes the scan searches for
	counts     map[*Route]Unmatched

	needAdvice Routes // the routes that were passed to LookForSimilar
	advice     map[*Route]string
}

// NewUnmatchedKeys returns a collector for counted, a subset of candidates. Each key is attributed to the
// candidate with the longest matching prefix, so that separate scans don't count it twice. For example, a scan for
// user:{id} also finds user:archive:7:x, but leaves it to the candidate user:archive:{id}.
func NewUnmatchedKeys(candidates, counted Routes) *UnmatchedKeys {
	searchable := candidates.Filter((*Route).hasSearchablePrefix)
	slices.SortStableFunc(searchable, longestPrefixFirst)

	isCounted := func(r *Route) bool { return slices.Contains(counted, r) }
	return &UnmatchedKeys{
		candidates: searchable,
		counted:    searchable.Filter(isCounted),
		counts:     make(map[*Route]Unmatched),
		advice:     make(map[*Route]string),
	}
}

// hasSearchablePrefix reports whether keys can be attributed to r by their prefix. A fixed key has no prefix,
// and an empty prefix would match every key in Redis.
func (r *Route) hasSearchablePrefix() bool {
	return !r.Mapper.Keys.IsFixed() && r.keyPrefix() != ""
}

func longestPrefixFirst(a, b *Route) int { return len(b.keyPrefix()) - len(a.keyPrefix()) }

// LookForSimilar makes the scan also look for a key that differs from those of a mapping only by a prefix or
// by quotes.
func (u *UnmatchedKeys) LookForSimilar(r *Route) { u.needAdvice = append(u.needAdvice, r) }

// AdviceFor suggests a corrected pattern for r, based on the first similar key found. It returns "" if there
// was none.
func (u *UnmatchedKeys) AdviceFor(r *Route) string { return u.advice[r] }

// prefixPattern returns a search pattern for all keys with r's key prefix, such as user:*. The wildcard lies
// between the two literals.
func (r *Route) prefixPattern() *rows.Pattern {
	return &rows.Pattern{Literals: []string{r.keyPrefix(), ""}}
}

// Patterns returns the additional patterns that a scan must search for to find unmatched and similar keys.
func (u *UnmatchedKeys) Patterns() []*rows.Pattern {
	patterns := lists.Map(u.counted, (*Route).prefixPattern)
	for _, r := range u.needAdvice {
		patterns = append(patterns, SimilarPattern(r.Mapper.Keys))
	}
	return patterns
}

// Add records a key that matches no mapping.
func (u *UnmatchedKeys) Add(key string) {
	u.collectAdvice(key)

	// The first candidate that matches has the longest prefix.
	i := slices.IndexFunc(u.candidates, func(r *Route) bool { return strings.HasPrefix(key, r.keyPrefix()) })
	if i >= 0 && !isOwnKey(key, u.candidates[i].OwnPrefix) {
		u.count(u.candidates[i], key)
	}
}

// collectAdvice stores a suggestion for each route that still needs one, if key is similar to its pattern.
func (u *UnmatchedKeys) collectAdvice(key string) {
	for _, r := range u.needAdvice {
		// A similar key contains every literal of the pattern, so one of them serves as a quick filter.
		firstNonempty := cmp.Or(r.Mapper.Keys.Literals...)
		if strings.Contains(key, firstNonempty) && u.advice[r] == "" {
			u.advice[r] = r.AdviseSimilar(key)
		}
	}
}

// count adds key to the unmatched keys of r.
func (u *UnmatchedKeys) count(r *Route, key string) {
	unmatched := u.counts[r]
	unmatched.Keys++

	// The example is the key that sorts first, so that every scan reports the same one.
	example := key[:min(len(key), maxExampleBytes)]
	if unmatched.Example == "" || example < unmatched.Example {
		unmatched.Example = strings.Clone(example)
	}
	u.counts[r] = unmatched
}

// isOwnKey reports whether a Redis key belongs to Lockkeeper. Keys that start with a hash tag instead of the
// prefix are recognized by a segment such as ":lk-fence".
func isOwnKey(key, prefix string) bool {
	return strings.HasPrefix(key, prefix) || strings.Contains(key, ":lk-")
}

// Reset clears the counts, but keeps the advice.
func (u *UnmatchedKeys) Reset() { clear(u.counts) }

// Of returns the count of a mapping.
func (u *UnmatchedKeys) Of(r *Route) Unmatched {
	unmatched := u.counts[r]
	unmatched.Example = r.HideTokens(unmatched.Example)
	return unmatched
}
