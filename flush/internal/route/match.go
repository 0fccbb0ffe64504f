package route

import (
	"strings"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Data finds its route in two steps. The Redis key selects a family (Match), and the name of a field or member then
// selects one route of that family (TakerOf or WriterOf).

// Match returns the parts of a key that matches the mapping's pattern. Lockkeeper's own keys match only a pattern that
// begins with their prefix.
func (r *Route) Match(key string) (parts []string, matches bool) {
	return r.matchBy((*rows.Pattern).Match, key)
}

// A matchFunc is one of the methods of rows.Pattern that match a key.
type matchFunc func(p *rows.Pattern, key string) (parts []string, matches bool)

// matchBy applies match to the key, unless the key is one of Lockkeeper's own and the pattern doesn't explicitly start
// with their prefix. That prefix may follow the opening brace of a hash tag.
func (r *Route) matchBy(match matchFunc, key string) (parts []string, matches bool) {
	if strings.HasPrefix(strings.TrimPrefix(key, "{"), r.OwnPrefix) {
		keyPrefix := key[:strings.Index(key, r.OwnPrefix)+len(r.OwnPrefix)] // includes the brace, if any
		patternPrefix := r.Mapper.Keys.Literals[0]
		if !strings.HasPrefix(patternPrefix, keyPrefix) {
			return nil, false
		}
	}
	return match(r.Mapper.Keys, key)
}

// TakerOf returns the route in r's family that consumes the field or member with this name. It prefers a direct match
// to one that stretches a {name*} placeholder. If no route accepts the name, it returns r and the reason why r rejects
// it.
func (r *Route) TakerOf(name string) (*Route, *rows.BadValue) {
	var stretched *Route
	for _, candidate := range r.Family {
		if candidate.Mapper.CheckName(name) != nil {
			continue
		}
		if len(r.Family) == 1 || candidate.Mapper.MatchesNameDirectly(name) {
			return candidate, nil
		}
		if stretched == nil {
			stretched = candidate
		}
	}
	if stretched != nil {
		return stretched, nil
	}
	return r, r.Mapper.CheckName(name)
}

// WriterOf returns the route in r's family that writes or parks the field or member with this name, or nil if the name
// is ignored. It is meant for mappings without Take.
func (r *Route) WriterOf(name string) *Route {
	for _, candidate := range r.Family {
		if candidate.Mapper.MatchesNameDirectly(name) {
			return candidate
		}
	}
	for _, candidate := range r.Family {
		if candidate.Mapper.MatchesName(name) {
			return candidate
		}
	}
	if IsSerialized(name) {
		return r.Reader() // it parks the entry on behalf of the family
	}
	return nil
}

// IsSerialized reports whether name is binary or serialized. Such a name must be reported even if it matches no pattern,
// because its decoded form might.
func IsSerialized(name string) bool {
	return !utf8.ValidString(name) || value.DetectSerializer(name) != ""
}
