package flushstate

import "strings"

// IsAmbiguousPrefix reports whether a job on a cluster can share internal keys with its namesake under a shorter prefix.
// The hash tag of a per-slot key is the prefix without braces, followed by a number, so {shop21} may belong to "shop" or
// to "shop2".
func IsAmbiguousPrefix(prefix string) bool {
	prefix = strings.TrimRight(prefix, "{}")
	return strings.TrimRight(prefix, "0123456789") != prefix
}

// What the worker, doctor and forget say about an ambiguous prefix.
const (
	AmbiguousPrefixCause = "the key prefix ends in a digit"
	AmbiguousPrefixRisk  = "on Redis Cluster, flush jobs with the same name share internal keys if their prefixes " +
		"differ only in trailing digits, and forgetting one job deletes keys of the other"
	AmbiguousPrefixFix = "use different job names under such prefixes, and end new prefixes with a colon " +
		"(docs/operations/redis.md#share-a-redis-server)"

	AmbiguousPrefixWarning = AmbiguousPrefixCause + ": " + AmbiguousPrefixRisk + "; " + AmbiguousPrefixFix
)
