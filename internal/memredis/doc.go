// Package memredis is a minimal in-memory Redis with Lua scripting, used by lockkeepertest and the flush simulation. It
// is deterministic, and has no sockets, goroutines or clock of its own.
//
// It implements the commands that Lockkeeper's scripts call, and the common single-key writes. Tests compare them with
// a real server. It differs from Redis 7.0 in these ways:
//
//   - Replies whose order Redis leaves unspecified are sorted, and SPOP removes the first members.
//   - Scans ignore COUNT (see Server.ScanPages), and XADD trims exactly, even with ~.
//   - PFCOUNT is exact, and the bytes of a HyperLogLog have another format.
//   - There are no users, hash slots or memory limits, and script flags are ignored.
//   - Lua's tostring and .. keep all digits of a number, whereas Redis rounds to 14. Scripts must therefore format
//     large numbers with string.format('%.0f').
//   - The interpreter assigns local variables sequentially, so "a, b = b, a" does not swap them.
package memredis
