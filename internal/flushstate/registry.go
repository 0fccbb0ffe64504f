package flushstate

import "strings"

// RegistryKey returns the key of the hash in which all flush jobs with this prefix list their mappings. The braces keep
// the key out of the lists of locks.
func RegistryKey(prefix string) string {
	if strings.Contains(prefix, "{") {
		return prefix + "flush:lk-registry"
	}

	return "{" + prefix + "flush}:lk-registry"
}
