// Package memredis is a small Redis in memory that runs Lua scripts, for lockkeepertest and for the
// simulation of the flush. It has no socket, no goroutine and no clock of its own, and the same requests
// always give the same replies.
//
// It knows the commands that Lockkeeper's scripts call, and the common ones that change a single key.
// Tests compare them with a real server. It differs from Redis 7.0 in these ways:
//
//   - Where Redis promises no order, replies are sorted, and SPOP takes the first members.
//   - Scans ignore COUNT (see Server.ScanPages), and XADD trims exactly, also with ~.
//   - There are no users, hash slots or limits on memory, and the flags of a script have no effect.
//   - Lua's tostring and .. write all digits of a number, where Redis rounds it to 14. So a script has to
//     write large numbers with string.format('%.0f').
//   - The interpreter assigns to local variables one after the other, so "a, b = b, a" does not swap them.
package memredis
