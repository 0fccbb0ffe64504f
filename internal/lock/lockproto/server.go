package lockproto

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var serverScript = script.Load(luaFiles, "server")

// ReadServer describes the server of key, for a client with this Pub/Sub channel. It sends the source of lua/server.lua,
// because a server that has just started has no scripts.
func ReadServer(ctx context.Context, conn script.Runner, key, channel string) (_ core.Server, err error) {
	defer script.Recover(&err)

	reply, err := conn.Eval(ctx, serverScript.Source(), []string{key}, []string{channel})
	if err != nil {
		return core.Server{}, err
	}

	v, _ := reply.([]any)
	if len(v) != 5 {
		return core.Server{}, unexpected(reply)
	}

	runID, _ := v[0].(string)
	return core.Server{
		RunID: runID, Uptime: time.Duration(script.Number(v[1])) * time.Second, HasUptime: v[1] != "",
		HasLoadedData: script.Number(v[2]) > 0, Clients: script.Number(v[3]), MaxClients: script.Number(v[4]),
	}, nil
}

// MayGrant reports whether a request can acquire a lock that Redis has lost.
func (s *Scripts) MayGrant(r Request) bool {
	return slices.Contains([]*script.Script{s.Acquire, s.AcquireShared, s.AcquireWhenFull, s.AcquireBatch, s.acquireAll}, r.Script)
}

// HasSighting reports whether a request for which MayGrant is true would close a lost lock instead. See lua/lost.lua.
func (s *Scripts) HasSighting(r Request) bool {
	return r.Script != s.AcquireBatch && r.Script != s.acquireAll && len(r.Args) > maxAcquireArgs
}
