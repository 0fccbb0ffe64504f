// Package script assembles Lua scripts and runs them with EVALSHA. It falls back to EVAL if the script isn't cached, as
// after a restart, a failover or SCRIPT FLUSH.
//
// A script declares its flags in a "-- flags:" comment, which becomes a shebang line for Redis 7 and later. This lets a
// release run when the server is out of memory. It also makes a replica reject the script up front, instead of running
// its read-only part and reporting that the caller doesn't own the lock. Redis 6.2 and the embedded server reject
// shebangs. The first request detects this, and scripts are then sent without one.
//
// [Script.Run], [Listen] and [Scan] return a Redis client's panic as an error, so that it doesn't crash the program.
// The package also has helpers for adapters, such as [ContextError] and [ScanKeys], and reply parsers, such as [Number]
// and [ParseValue].
package script
