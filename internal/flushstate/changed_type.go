package flushstate

import "fmt"

// A ChangedTypeError means that the Redis key in a mapping's changed setting isn't a set.
type ChangedTypeError struct{ Key, Type string }

func (e *ChangedTypeError) Error() string {
	return fmt.Sprintf("flush: Redis key %q is a %s, and changed needs a set; check the key name, or use follow: true instead",
		e.Key, e.Type)
}
