// Package script assembles Lua scripts and runs them by their SHA-1. If the server does not know a script,
// after a restart, a failover or SCRIPT FLUSH, it gets the source.
//
// A script's file states its flags in a comment line "-- flags:". Servers from Redis 7 on get them in a
// shebang line. Then a replica refuses the script before it runs, instead of running a part that only
// reads and answering "not yours", and a release runs when memory is full. Redis 6.2 and the embedded
// server reject a shebang, and get the script without it. The first request finds that out.
//
// It also keeps a panic of a Redis client from ending the program: [Script.Run],
// [Listen] and [Scan] return it as an error. The adapters of the clients share
// [ContextError] and [ScanKeys]. Packages with scripts of their own share [Number] and [ParseValue],
// which read replies.
package script
