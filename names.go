package lockkeeper

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

// maxNameBytes limits a name together with its prefix.
const maxNameBytes = 512

// keysOf checks the name of a lock, and returns its Redis keys, all in one cluster slot: the lock, its fence counter, its
// wait queue, and the details of the waiters.
func keysOf(prefix, name string) (keys lockproto.Keys, err error) {
	key := prefix + name
	switch {
	case name == "":
		return keys, invalidf("empty name")
	case len(key) > maxNameBytes:
		return keys, invalidf("name of %d bytes with its prefix: at most %d", len(key), maxNameBytes)
	case core.IsDerived(key):
		return keys, invalidf("name %q: names that end in %s, %s or %s are reserved", name, core.FenceSuffix, core.LineSuffix, core.PlacesSuffix)
	case strings.ContainsAny(key, "{}") && core.HashTag(key) == "":
		return keys, invalidf("name %q: braces must form a hash tag, as in \"{user:7}:cart\"", name)
	case isOnlyHashTag(key):
		return keys, invalidf("name %q: a key that consists only of a hash tag would share its wait queue with the key %q", name, key[1:len(key)-1])
	}

	return lockproto.KeysOf(key), nil
}

// isOnlyHashTag reports whether the key is a hash tag and nothing else. Its derived keys would be those of the
// name between the braces. A prefix without braces rules that out.
func isOnlyHashTag(key string) bool {
	return key[0] == '{' && strings.IndexByte(key, '}') == len(key)-1
}
