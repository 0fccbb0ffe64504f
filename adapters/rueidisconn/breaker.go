package rueidisconn

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file connects rueidis to the per-server circuit breakers, which queue requests during an outage and ping the
// server until it recovers.
//
// Rueidis multiplexes all requests over a few shared connections, and is slow to replace a dead one. The adapter then
// switches to a dedicated connection (see fallback.go). Separately, Conn.finder detects a failover from request errors
// and looks up the new primary.

// Gate returns the circuit breaker for the server that owns key, for use by package lockkeeper. The
// result is internal and not part of the stable API.
func (c *Conn) Gate(key string) *breaker.Breaker {
	owner, isKnown := c.rangeOf(key)
	if !isKnown {
		return c.breaker
	}

	return c.breakers.Get(owner.Primary, c.describeNode)
}

// rangeOf looks up key in the Conn's copy of a cluster's slot map.
func (c *Conn) rangeOf(key string) (r script.SlotRange, isKnown bool) {
	ranges := c.slots.Load()
	if ranges == nil || key == "" {
		return r, false
	}

	slot := int64(script.Slot(key))
	i, _ := slices.BinarySearchFunc(*ranges, slot, func(r script.SlotRange, slot int64) int { return cmp.Compare(r.Last, slot) })
	if i == len(*ranges) {
		return r, false
	}

	return (*ranges)[i], true
}

// describeNode is describeServer for a primary of a cluster. Rueidis itself pipelines all requests but those with WAIT.
func (c *Conn) describeNode() breaker.Client {
	described := c.describeServer()
	described.PipelineWait = c.evalWait
	return described
}

// sharedRequests is a quarter of a rueidis connection's default queue size.
const sharedRequests = 256

// describeServer returns the breaker configuration. For a standalone client, New sets Ping to pingOnNewConnection and
// Bypass to bypassSharedConnections.
func (c *Conn) describeServer() breaker.Client {
	return breaker.Client{Name: "rueidisconn", Conn: c, Ping: c.pingServer, HonorsDeadline: honorsDeadline, Shared: sharedRequests, StartsOpen: c.finder.Lost()}
}

const (
	// recentReply is how long after a reply the next call is assumed not to wait for a connection.
	recentReply = 10 * time.Millisecond

	// repliesUntilConnected is the number of consecutive replies after which all shared connections are probably open.
	// Rueidis picks one of four at random. If that one is still connecting, the call blocks regardless of its context.
	repliesUntilConnected = 64
)

// honorsDeadline implements breaker.Client.HonorsDeadline. Rueidis honors deadlines only on established connections.
func honorsDeadline(quiet time.Duration, replies int) bool {
	return quiet < recentReply && replies >= repliesUntilConnected
}

// pingServer implements breaker.Client.Ping on the connections that the requests use.
func (c *Conn) pingServer(ctx context.Context, key string, _ breaker.PingKind) error {
	_, err := sendRequest(ctx, request{c, key, c.pingCommand(key).Build()})
	return err
}

// pingOnNewConnection implements breaker.Client.Ping for a single address, which may now point to a different server.
// If the new connection responds before the shared ones, requests switch to it.
func (c *Conn) pingOnNewConnection(ctx context.Context, key string, kind breaker.PingKind) error {
	if kind == breaker.LongPing { // this kind may use any connection, and a new one costs rueidis a megabyte
		return c.pingServer(ctx, key, kind)
	}

	err := c.prepareFallback(ctx, key)
	c.switchover.Check(ctx, err)
	newConnectionWorks := breaker.IsHealthy(err) && !failedToConnect(err) // WRONGPASS is a reply, but the connection is unusable
	sharedOnesFail := c.breaker.Failure() != nil
	if newConnectionWorks && sharedOnesFail {
		c.fallback.open()
	}

	c.finder.Record(key, err)
	if failedToConnect(err) && !breaker.HasExpired(ctx) { // a server that rejects new connections may still respond on the shared ones
		return c.pingServer(ctx, key, kind)
	}

	return err
}

// bypassSharedConnections implements breaker.Client.Bypass. Rueidis picks a shared connection at random, and keeps a
// dead one for ClientOption.ConnWriteTimeout.
func (c *Conn) bypassSharedConnections(ctx context.Context, key string) {
	if !c.fallback.isOpen() && c.prepareFallback(ctx, key) == nil {
		c.fallback.open()
	}
}

// prepareFallback sends a ping as a blocking command. This makes rueidis connect within the deadline, and pool the
// connection for the next Dedicate.
func (c *Conn) prepareFallback(ctx context.Context, key string) error {
	_, err := replyOrFailure(ctx, c.client.Do(ctx, c.pingCommand(key).Blocking()))
	return err
}

// failedToConnect reports whether a ping couldn't open a connection. Existing connections may still work.
func failedToConnect(err error) bool {
	line := script.ErrorText(err)
	return err != nil && (line == "" || strings.Contains(line, "max number of clients") || strings.HasPrefix(line, "WRONGPASS"))
}

// A commandBuilder is a rueidis command that is ready to build.
type commandBuilder interface {
	Build() rueidis.Completed
	Blocking() rueidis.Completed
}

func (c *Conn) pingCommand(key string) commandBuilder {
	eval := c.client.B().Arbitrary("EVAL", script.PingSource)
	if key == "" {
		return eval.Args("0")
	}

	return eval.Args("1").Keys(key)
}
