package rueidisconn

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/redis/rueidis"
)

// fallbackIdleTimeout is how long an unused fallback connection stays open.
const fallbackIdleTimeout = 15 * time.Second

// A fallbackConn bypasses rueidis's shared connections, which may still point to the old primary after a failover. Rueidis
// never drops them for a demoted server, and waits ConnWriteTimeout for an unresponsive one. Only a ping opens the
// fallback, so requests never dial.
type fallbackConn struct {
	client  rueidis.Client
	current atomic.Pointer[dedicated] // nil while the requests use the shared connections
}

// A dedicated is a reference-counted connection. It is closed once it is no longer current and has no in-flight requests.
type dedicated struct {
	rueidis.DedicatedClient
	users   atomic.Int32 // in-flight requests, plus one while it is current
	idle    *time.Timer  // calls closeIfIdle
	wasUsed atomic.Bool  // since the last call of closeIfIdle
}

func (d *dedicated) release() {
	if d.users.Add(-1) == 0 {
		d.idle.Stop() // the timer would retain the connection's buffers
		go d.Close()  // Close blocks if the server is unresponsive
	}
}

// isOpen reports whether requests use the fallback connection.
func (f *fallbackConn) isOpen() bool { return f.current.Load() != nil }

// open replaces the current connection with a new one.
func (f *fallbackConn) open() {
	fresh := new(dedicated)
	fresh.DedicatedClient, _ = f.client.Dedicate()
	fresh.users.Store(1)
	fresh.idle = time.AfterFunc(fallbackIdleTimeout, func() { f.closeIfIdle(fresh) })
	if former := f.current.Swap(fresh); former != nil {
		former.release()
	}
}

// giveUp switches back to the shared connections, unless conn has already been replaced.
func (f *fallbackConn) giveUp(conn *dedicated) {
	if f.current.CompareAndSwap(conn, nil) {
		conn.release()
	}
}

// do runs a command on the fallback connection if it is open, and on a shared one otherwise.
func (f *fallbackConn) do(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	conn := f.current.Load()
	if conn == nil {
		return f.client.Do(ctx, cmd)
	}

	conn.users.Add(1)
	defer conn.release()

	conn.wasUsed.Store(true)
	result := conn.Do(ctx, cmd)
	if needsReconnect(result) && ctx.Err() == nil { // timeouts are left to the breaker
		f.giveUp(conn)
	}

	return result
}

// doMulti is like do, for a pipeline.
func (f *fallbackConn) doMulti(ctx context.Context, cmds ...rueidis.Completed) []rueidis.RedisResult {
	conn := f.current.Load()
	if conn == nil {
		return f.client.DoMulti(ctx, cmds...)
	}

	conn.users.Add(1)
	defer conn.release()

	conn.wasUsed.Store(true)
	results := conn.DoMulti(ctx, cmds...)
	if slices.ContainsFunc(results, needsReconnect) && ctx.Err() == nil {
		f.giveUp(conn)
	}

	return results
}

// closeIfIdle closes a connection that has not been used for a while. Otherwise it would stay open if the
// application closes only its client.
func (f *fallbackConn) closeIfIdle(conn *dedicated) {
	if conn.wasUsed.Swap(false) {
		conn.idle.Reset(fallbackIdleTimeout)
		return
	}

	f.giveUp(conn)
}

// CloseIdleConnections closes the Conn's fallback connection, if it has one.
func (c *Conn) CloseIdleConnections() {
	if conn := c.fallback.current.Swap(nil); conn != nil {
		conn.release()
	}
}

// needsReconnect reports whether the connection has failed or points to a replica.
func needsReconnect(result rueidis.RedisResult) bool {
	return result.NonRedisError() != nil || isFromReplica(result)
}

func isFromReplica(result rueidis.RedisResult) bool {
	reply, isReply := rueidis.IsRedisErr(result.Error())
	// Redis 6 wraps a script's READONLY in another error, but it refuses WAIT plainly.
	return isReply && (script.IsFromReplica(reply.Error()) || script.IsWaitOnReplica(reply.Error()))
}
