package flushstate

import (
	"strconv"
	"strings"
)

// ParseInfo returns the fields of a reply to INFO.
func ParseInfo(info string) map[string]string {
	fields := make(map[string]string)
	for line := range strings.Lines(info) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}

	return fields
}

// parseInt returns the number in a field of INFO, or 0 if it has none.
func parseInt(digits string) int64 {
	n, _ := strconv.ParseInt(digits, 10, 64)
	return n
}
