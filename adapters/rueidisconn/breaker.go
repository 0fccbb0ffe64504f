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

// Each server has a gate, which holds requests back while the server fails, and pings it until it is back. This file
// gives the gates what they need from rueidis.
//
// Rueidis shares a few connections among all requests, and is slow to replace a dead one. The adapter then uses its own
// connection: a dedicated one, outside those that rueidis shares (fallback.go). Conn.finder notices a failover from the errors
// of requests, and looks for the new primary.

// Gate returns the circuit breaker for the server that owns key, for use by package lockkeeper. The
// result is internal and not part of the stable API.
func (c *Conn) Gate(key string) *breaker.Breaker {
	ranges := c.slots.Load()
	if ranges == nil || key == "" {
		return c.breaker
	}

	slot := int64(script.Slot(key))
	i, _ := slices.BinarySearchFunc(*ranges, slot, func(r script.SlotRange, slot int64) int { return cmp.Compare(r.Last, slot) })
	if i == len(*ranges) {
		return c.breaker
	}

	return c.breakers.Get((*ranges)[i].Primary, c.describeNode)
}

// describeNode is describeServer for a primary of a cluster. Rueidis itself pipelines all requests but those with WAIT.
func (c *Conn) describeNode() breaker.Client {
	described := c.describeServer()
	described.PipelineWait = c.evalWait
	return described
}

// sharedRequests is a quarter of the queue that a connection of rueidis has by default.
const sharedRequests = 256

// describeServer returns what a gate needs. For a client with one address, New replaces its Ping by
// pingOnNewConnection, and sets Bypass to leaveSharedConnections.
func (c *Conn) describeServer() breaker.Client {
	return breaker.Client{Name: "rueidisconn", Conn: c, Ping: c.pingServer, HonorsDeadline: honorsDeadline, Shared: sharedRequests, StartsOpen: c.finder.Lost()}
}

const (
	// recentReply is how long an answer proves that the next call will not wait for a connection.
	recentReply = 10 * time.Millisecond

	// repliesUntilConnected is after how many answers in a row all shared connections are likely to be open. Rueidis picks one of
	// four at random, and a call that meets one while it connects waits for that, whatever its context says.
	repliesUntilConnected = 64
)

// honorsDeadline implements breaker.Client.EndsOnTime. Rueidis keeps a request's deadline only if its connection is open.
func honorsDeadline(quiet time.Duration, answers int) bool {
	return quiet < recentReply && answers >= repliesUntilConnected
}

// pingServer implements breaker.Client.Ping on the connections that the requests use.
func (c *Conn) pingServer(ctx context.Context, key string, _ breaker.PingKind) error {
	_, err := sendRequest(ctx, request{c, key, c.pingCommand(key).Build()})
	return err
}

// pingOnNewConnection implements breaker.Client.Ping for one address, which may lead to another server by now. If that
// answers first, the requests go to the new connection.
func (c *Conn) pingOnNewConnection(ctx context.Context, key string, kind breaker.PingKind) error {
	if kind == breaker.LongPing { // this kind may use any connection, and a new one costs rueidis a megabyte
		return c.pingServer(ctx, key, kind)
	}

	err := c.prepareFallback(ctx, key)
	newConnectionWorks := breaker.IsHealthy(err) && !failedToConnect(err) // WRONGPASS is an answer, but gives no connection
	sharedOnesFail := c.breaker.Failure() != nil
	if newConnectionWorks && sharedOnesFail {
		c.fallback.open()
	}

	c.finder.Record(key, err)
	if failedToConnect(err) && !breaker.HasExpired(ctx) { // a server that refuses new connections may still answer on the shared ones
		return c.pingServer(ctx, key, kind)
	}

	return err
}

// bypassSharedConnections implements breaker.Client.Bypass. Rueidis picks a shared connection at random, and keeps a dead one
// for ClientOption.ConnWriteTimeout.
func (c *Conn) bypassSharedConnections(ctx context.Context, key string) {
	if !c.fallback.isOpen() && c.prepareFallback(ctx, key) == nil {
		c.fallback.open()
	}
}

// prepareFallback sends a ping as a blocking command. For such a one, rueidis connects within the deadline, and leaves
// the connection to the next Dedicate.
func (c *Conn) prepareFallback(ctx context.Context, key string) error {
	_, err := replyOrFailure(ctx, c.client.Do(ctx, c.pingCommand(key).Blocking()))
	return err
}

// failedToConnect reports whether a ping has got no connection. Those that the client has may still work.
func failedToConnect(err error) bool {
	line := script.ErrorText(err)
	return err != nil && (line == "" || strings.Contains(line, "max number of clients") || strings.HasPrefix(line, "WRONGPASS"))
}

// A commandBuilder is a command of rueidis that has all its words.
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
