// Package lockproto has the lock's Lua scripts, and a typed request and reply for each. No other package of the
// product knows the position of a key, of an argument, or of a value in a reply.
//
// The package sends nothing. A caller encodes a request, sends it, and passes the reply to the matching Read function:
//
//	request := lockproto.Break{Keys: &keys, Fence: 7}.Encode(scripts)
//	raw, err := request.Script.Run(ctx, conn, dialect, request.Keys, request.Args)
//	reply, err := lockproto.ReadBreak(raw)
//
// An owner is the text with which a lock's value begins: "lk1:", a token, and a colon. A sharer is an owner of a
// semaphore or a reader. Server times are Unix times in microseconds. The head of each file in lua/ describes its
// script, and docs/internals/protocol.md describes the whole protocol.
package lockproto
