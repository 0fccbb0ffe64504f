package main

import (
	"fmt"
	"strconv"
)

// foreignCases are those of the scripts that read the locks of other libraries.
func foreignCases(l *limits) []benchCase {
	const readers = 10 // of each lock
	page := l.of("internal/admin/foreign", "PageKeys")
	keys := gather(nil, page, func(i int) []string { return []string{"order:" + strconv.Itoa(i)} })
	locks := commands(page, func(i int) []string {
		return gather([]string{"HSET", keys[i], "mode", "read"}, readers, func(thread int) []string {
			return []string{"51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:" + strconv.Itoa(thread), "1"}
		})
	})
	return []benchCase{
		{script: "internal/admin/foreign/lua/describe.lua", what: fmt.Sprintf("%d locks of Redisson, each with %d readers", page, readers),
			fill: locks, keys: keys, wantPrefix: "[1"},
		{script: "internal/admin/foreign/lua/permitted.lua", what: fmt.Sprintf("%d keys", page), args: keys, wantPrefix: "[1 1"},
	}
}
