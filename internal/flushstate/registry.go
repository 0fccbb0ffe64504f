package flushstate

import "strings"

// RegistryKey returns the key that all flush jobs with a prefix share. It has a brace, so no list of locks contains it.
func RegistryKey(prefix string) string {
	if strings.Contains(prefix, "{") {
		return prefix + "flush:lk-registry"
	}
	return "{" + prefix + "flush}:lk-registry"
}
