package take

import (
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// takeCommands lists the Redis commands that read and remove entries, by kind of item.
var takeCommands = map[string][]string{
	rows.String:    {"GET", "DEL"},
	rows.Hash:      {"HMGET", "HLEN", "HDEL"},
	rows.Field:     {"HSCAN", "HMGET", "HDEL"},
	rows.Set:       {"SSCAN", "SISMEMBER", "SREM"},
	rows.SortedSet: {"ZSCAN", "ZSCORE", "ZREM"},
	rows.List:      {"LLEN", "LRANGE", "LTRIM"},
	rows.Stream:    {"XINFO", "XRANGE", "XLEN", "XPENDING", "XGROUP", "XACK", "XTRIM of Redis 6.2 or later"},
}

// subtractCommands lists the Redis commands for mappings that keep their keys, and reset a consumed counter
// to 0.
var subtractCommands = map[string][]string{
	rows.String:    {"GET", "SET"},
	rows.Hash:      {"HMGET", "HINCRBYFLOAT"},
	rows.Field:     {"HSCAN", "HMGET", "HINCRBYFLOAT"},
	rows.SortedSet: {"ZSCAN", "ZSCORE", "ZADD"},
}

// requiredCommands lists the Redis commands that a take mapping needs, for the error message when Redis
// rejects one.
func requiredCommands(m *rows.Mapper) string {
	if m.ReadsAllFields && m.Type == rows.Hash {
		return "HGETALL, DEL"
	}
	if m.KeepsKeys {
		return strings.Join(subtractCommands[m.Kind()], ", ")
	}
	return strings.Join(takeCommands[m.Kind()], ", ")
}
