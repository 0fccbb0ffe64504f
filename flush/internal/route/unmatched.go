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
	Example string
}

// UnmatchedKeys collects the unmatched keys of several mappings during a scan. The zero value counts nothing.
type UnmatchedKeys struct {
	candidates Routes // sorted by key prefix, longest first
	counted    Routes // the candidates whose prefixes the walk searches for
	found      map[*Route]Unmatched
	keyless    Routes // mappings without keys, for which Add looks for a similar key
	advice     map[*Route]string
}

// NewUnmatchedKeys returns a collector for counted, a subset of candidates. Each key is attributed to the candidate with
// the longest matching prefix, so that separate scans don't count it twice.
func NewUnmatchedKeys(candidates, counted Routes) *UnmatchedKeys {
	// A fixed key has no prefix to search for, and an empty prefix would claim every key in Redis.
	candidates = candidates.Filter(func(r *Route) bool { return !r.Mapper.Keys.IsFixed() && r.keyPrefix() != "" })
	slices.SortStableFunc(candidates, func(a, b *Route) int { return len(b.keyPrefix()) - len(a.keyPrefix()) })
	counted = candidates.Filter(func(r *Route) bool { return slices.Contains(counted, r) })
	return &UnmatchedKeys{candidates: candidates, counted: counted, found: make(map[*Route]Unmatched), advice: make(map[*Route]string)}
}

// LookForSimilar makes the walk also look for a key that differs from those of a mapping only by a prefix or by quotes.
func (u *UnmatchedKeys) LookForSimilar(r *Route) { u.keyless = append(u.keyless, r) }

// AdviceFor suggests a corrected pattern for r, based on the first similar key found. It returns "" if there was none.
func (u *UnmatchedKeys) AdviceFor(r *Route) string { return u.advice[r] }

// keyPrefix returns the text before the first placeholder, such as "user:" for user:{id}:likes.
func (r *Route) keyPrefix() string { return r.Mapper.Keys.Literals[0] }

// prefixPattern returns a search pattern for all keys with r's key prefix, such as user:*. The wildcard lies between
// the two literals.
func (r *Route) prefixPattern() *rows.Pattern {
	return &rows.Pattern{Literals: []string{r.keyPrefix(), ""}}
}

// Patterns returns the additional patterns that a walk must search for to find unmatched and similar keys.
func (u *UnmatchedKeys) Patterns() []*rows.Pattern {
	counted := lists.Map(u.counted, (*Route).prefixPattern)
	similar := lists.Map(u.keyless, func(r *Route) *rows.Pattern { return SimilarPattern(r.Mapper.Keys) })
	return slices.Concat(counted, similar)
}

// Add notes a key that matches no mapping.
func (u *UnmatchedKeys) Add(key string) {
	for _, r := range u.keyless {
		firstLiteral := cmp.Or(r.Mapper.Keys.Literals...) // skips empty literals
		if strings.Contains(key, firstLiteral) && u.advice[r] == "" {
			u.advice[r] = r.AdviseSimilar(key)
		}
	}
	i := slices.IndexFunc(u.candidates, func(r *Route) bool { return strings.HasPrefix(key, r.keyPrefix()) })
	if i < 0 || isOwnKey(key, u.candidates[i].OwnPrefix) {
		return
	}
	found := u.found[u.candidates[i]]
	found.Keys++
	example := key[:min(len(key), maxExampleBytes)]
	if found.Example == "" || example < found.Example { // so that each scan names the same key
		found.Example = strings.Clone(example)
	}
	u.found[u.candidates[i]] = found
}

// isOwnKey reports whether a Redis key belongs to Lockkeeper. Keys that start with a hash tag instead of the prefix are
// recognized by a segment such as ":lk-fence".
func isOwnKey(key, prefix string) bool {
	return strings.HasPrefix(key, prefix) || strings.Contains(key, ":lk-")
}

// Reset forgets all keys.
func (u *UnmatchedKeys) Reset() { clear(u.found) }

// Of returns the count of a mapping.
func (u *UnmatchedKeys) Of(r *Route) Unmatched { return u.found[r] }
