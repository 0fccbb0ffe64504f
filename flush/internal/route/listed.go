package route

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// KeysOfMember resolves a member of the application's changed set to Redis keys. The member is either a complete key or
// an ID, which spans the pattern's first part to its last. An ID resolves to one key for each mapping that uses the set.
// The member may be quoted by a serializer, and may lack the Redis client's key prefix.
func (all Routes) KeysOfMember(set, member string) (keys []string) {
	member = rows.Unwrap(member)
	if r, _ := all.Match(member); r != nil && r.Changed == set {
		return []string{member}
	}
	for _, r := range all {
		if r.Changed != set {
			continue
		}
		prefix, suffix := r.keyEnds()
		ofID := prefix + member + suffix
		prefixed := all.addClientPrefix(r, member)
		if prefixed != "" {
			keys = append(keys, prefixed)
		}
		if owner, _ := all.Match(ofID); owner == r && (prefixed == "" || r.Mapper.CheckKey(ofID) == nil) {
			keys = append(keys, ofID)
		}
	}
	return keys
}

// addClientPrefix returns the key of r that consists of a prefix plus member, or "". Clients that prefix every key don't
// prefix set members.
func (all Routes) addClientPrefix(r *Route, member string) string {
	prefix, _ := r.keyEnds()
	for end := 1; end < len(prefix); end++ {
		if !endsWord(prefix[end-1]) || !strings.HasPrefix(member, prefix[end:]) {
			continue
		}
		if owner, _ := all.Match(prefix[:end] + member); owner == r {
			return prefix[:end] + member
		}
	}
	return ""
}

// endsWord reports whether the prefix of a client can end with a character.
func endsWord(c byte) bool { return strings.IndexByte(":_-./", c) >= 0 }

// MembersOf returns the usual members that stand for a key of the mapping: its id, the key, and the key without each
// possible prefix of a client. All keys of the mapping have the same number. Each member may also be in quotes.
func (r *Route) MembersOf(key string) []string {
	prefix, suffix := r.keyEnds()
	members := []string{strings.TrimSuffix(strings.TrimPrefix(key, prefix), suffix), key}
	for end := 1; end < len(prefix); end++ {
		if endsWord(prefix[end-1]) {
			members = append(members, strings.TrimPrefix(key, prefix[:end]))
		}
	}
	return members
}

// keyEnds returns the texts before the first part of the pattern, and after the last.
func (r *Route) keyEnds() (prefix, suffix string) {
	literals := r.Mapper.Keys.Literals
	return literals[0], literals[len(literals)-1]
}
