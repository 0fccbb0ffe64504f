package rueidisconn

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Conn adapts a rueidis client for Lockkeeper. It is safe for concurrent use.
//
// A Conn doesn't need closing. The rueidis client owns the connections; close it after closing the
// Lockkeeper client.
//
// If the client has a single address, the Conn may open a fallback connection after a failure. That
// connection is closed by lockkeeper.Client.Close, or after 15 to 30 s of inactivity.
type Conn struct {
	client   rueidis.Client
	ping     time.Duration
	finder   script.Finder
	fallback *fallbackConn // never opened for clients with more than one address

	switchover *script.Switchover // nil for clients with more than one address

	breaker     *breaker.Breaker // for a single server, or a cluster whose slots are not yet known
	breakers    breaker.Set      // one per cluster primary
	slots       atomic.Pointer[[]script.SlotRange]
	firstLookup sync.Once // loads the slot map
}

var (
	_ lockkeeper.Conn      = (*Conn)(nil)
	_ lockkeeper.Scanner   = (*Conn)(nil)
	_ lockkeeper.Commander = (*Conn)(nil)
	_ lockkeeper.Pipeliner = (*Conn)(nil)
	_ lockkeeper.OneServer = (*Conn)(nil)
)

// New returns a Conn that sends requests through client, without retrying them. Rueidis retries only
// commands marked read-only, which excludes these scripts.
//
// A call returns by its context's deadline. Because rueidis can block longer while another call is
// connecting or its queue is full, the request runs on a separate goroutine, which exits within the
// client's timeouts.
//
// The Conn skips that goroutine if a call made in the last 10 ms got a response. If the connection
// breaks in that window, a call can wait up to Dialer.Timeout for another call to reconnect. Such a
// call also outlasts its deadline if an unresponsive connection has a full queue, so don't set
// ClientOption.RingScaleEachConn below its default.
func New(client rueidis.Client) *Conn {
	c := &Conn{client: client, ping: pingEvery, fallback: &fallbackConn{client: client}}
	described := c.describeServer()
	switch client.Mode() {
	case rueidis.ClientModeStandalone:
		c.switchover = c.newSwitchover()
		described.Ping, described.Bypass = c.pingOnNewConnection, c.bypassSharedConnections
	case rueidis.ClientModeCluster:
		// Each lookup goes to a random node. One that picks the unresponsive node blocks for ClientOption.Dialer.Timeout, and
		// must not delay the others.
		c.finder.MaxLookups, c.finder.Lookup = 32, c.reloadSlots
		c.finder.IsSameServer = func(a, b string) bool { return c.Gate(a) == c.Gate(b) }
		described.Ping = func(ctx context.Context, _ string, kind breaker.PingKind) error {
			return c.pingServer(ctx, "", kind) // this breaker covers all servers, so any of them will do
		}
	}

	c.breaker = breaker.New(described)
	return c
}

// OneServer implements lockkeeper.OneServer.
func (c *Conn) OneServer() bool { return c.client.Mode() != rueidis.ClientModeCluster }

// EvalSha implements lockkeeper.Conn.
func (c *Conn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.do(ctx, script.FirstKey(keys), c.client.B().Evalsha().Sha1(sha).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build())
}

// Eval implements lockkeeper.Conn.
func (c *Conn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.do(ctx, script.FirstKey(keys), c.client.B().Eval().Script(src).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build())
}

// A request is a command with the Conn that sends it.
type request struct {
	conn *Conn
	key  string // the first key, or ""
	cmd  rueidis.Completed
}

// do runs one command. key is its first key, or "".
func (c *Conn) do(ctx context.Context, key string, cmd rueidis.Completed) (any, error) {
	c.firstLookup.Do(c.finder.Start)
	b := c.Gate(key)
	value, err := breaker.Send(ctx, b, key, request{c, key, cmd}, sendRequest)
	if err != nil && b.Failure() != nil {
		c.finder.Record(key, err)
	}

	return value, err
}

// sendRequest sends a request that its breaker has admitted.
func sendRequest(ctx context.Context, r request) (any, error) {
	c := r.conn
	defer c.finder.WatchRequest()()

	result := c.fallback.do(ctx, r.cmd)
	if script.DialError(result.NonRedisError()) != nil && !c.OneServer() {
		result = c.redirected(ctx, r.cmd.Pin())
	}

	value, err := replyOrFailure(ctx, result)
	if errors.Is(err, rueidis.ErrClosing) && c.isClosed(ctx, r.key) {
		return nil, fmt.Errorf("%w: %w", err, script.ErrClientClosed)
	}

	c.switchover.Check(ctx, err)
	c.finder.Record(r.key, err)
	return value, err
}

// isClosed reports whether the client is closed. Rueidis returns the same error when a single connection closes, as in
// a failover, but in that case the next request gets a new connection.
func (c *Conn) isClosed(ctx context.Context, key string) bool {
	return errors.Is(c.client.Do(ctx, c.pingCommand(key).Build()).NonRedisError(), rueidis.ErrClosing)
}
