package flushstate

import "fmt"

// A ChangedTypeError means that the Redis key in a mapping's changed setting isn't a set.
type ChangedTypeError struct{ Key, Type string }

func (e *ChangedTypeError) Error() string {
	return fmt.Sprintf("flush: Redis key %q is a %s, and changed needs a set; %s", e.Key, e.Type, ChangedTypeRemedy(e.Type))
}

// ChangedTypeRemedy says what to do about a key in changed that has another Redis type than set.
func ChangedTypeRemedy(keyType string) string {
	const remedy = "check the key name, or use follow: true instead"
	if keyType == "zset" || keyType == "list" {
		return remedy + "; nothing will empty this key then, so stop adding to it"
	}
	return remedy
}
