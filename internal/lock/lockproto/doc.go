// Package lockproto contains the lock's Lua scripts, with a typed request and reply for each. No other production
// package depends on the order of their keys, arguments or reply values.
//
// The package does no I/O. A caller encodes a request, sends it, and passes the reply to the matching Read function:
//
//	request := lockproto.Break{Keys: &keys, Fence: 7}.Encode(scripts)
//	raw, err := request.Script.Run(ctx, conn, dialect, request.Keys, request.Args)
//	reply, err := lockproto.ReadBreak(raw)
//
// An owner is the prefix of a lock's value: "lk1:", a token and a colon. A sharer is a reader or a semaphore holder.
// Server times are Unix microseconds. Each script in lua/ is documented in its header, and docs/internals/protocol.md
// describes the whole protocol.
package lockproto
