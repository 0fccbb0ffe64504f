package route

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// KeysOfMember resolves a member of the application's Changed set to Redis keys. For the pattern app:user:{id}, each of
// these members resolves to app:user:7, even if a serializer has quoted it:
//
//	app:user:7  the complete key
//	user:7      the key without the Redis client's prefix
//	7           the ID, which spans from the pattern's first placeholder to its last
//
// An ID resolves to one key for each mapping that uses the set.
func (all Routes) KeysOfMember(set, member string) (keys []string) {
	member = rows.Unwrap(member)
	if r, _ := all.Match(member); r != nil && r.ChangedSet == set {
		return []string{member}
	}
	for _, r := range all {
		if r.ChangedSet != set {
			continue
		}
		prefix, suffix := r.keyEnds()
		keyFromID := prefix + member + suffix
		prefixed := all.addClientPrefix(r, member)
		if prefixed != "" {
			keys = append(keys, prefixed)
		}
		if owner, _ := all.Match(keyFromID); owner != r {
			continue
		}
		// A member that already resolved to a key also counts as an ID only if it is a valid one.
		if prefixed == "" || r.Mapper.CheckKey(keyFromID) == nil {
			keys = append(keys, keyFromID)
		}
	}
	return keys
}

// addClientPrefix returns the key of r that consists of a prefix plus member, or "". Clients that prefix every key don't
// prefix set members.
func (all Routes) addClientPrefix(r *Route, member string) string {
	prefix, _ := r.keyEnds()
	for end := 1; end < len(prefix); end++ {
		if !isSeparator(prefix[end-1]) || !strings.HasPrefix(member, prefix[end:]) {
			continue
		}
		if owner, _ := all.Match(prefix[:end] + member); owner == r {
			return prefix[:end] + member
		}
	}
	return ""
}

// isSeparator reports whether c can be the last character of a Redis client's key prefix.
func isSeparator(c byte) bool { return strings.IndexByte(":_-./", c) >= 0 }

// MembersOf is the inverse of KeysOfMember. It returns the unquoted forms in which a Changed set may list a key: its
// ID, the complete key, and the key without each possible client prefix. The result has the same length for every key
// of the mapping.
func (r *Route) MembersOf(key string) []string {
	prefix, suffix := r.keyEnds()
	members := []string{strings.TrimSuffix(strings.TrimPrefix(key, prefix), suffix), key}
	for end := 1; end < len(prefix); end++ {
		if isSeparator(prefix[end-1]) {
			members = append(members, strings.TrimPrefix(key, prefix[:end]))
		}
	}
	return members
}

// keyEnds returns the literal text before the pattern's first placeholder, and after its last.
func (r *Route) keyEnds() (prefix, suffix string) {
	literals := r.Mapper.Keys.Literals
	return literals[0], literals[len(literals)-1]
}
