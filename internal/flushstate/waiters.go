package flushstate

import "strings"

// DescribeWaiters returns a trailing clause on the mappings whose entries wait for a paused one, or "" if there are none.
func DescribeWaiters(mappings []string) string {
	if len(mappings) == 0 {
		return ""
	}

	return ", and the entries of " + strings.Join(mappings, " and ") + " wait for it in Redis"
}
