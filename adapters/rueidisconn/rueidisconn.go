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
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Conn is a rueidis client with the methods that Lockkeeper needs. It is safe for concurrent use. It
// has nothing to close: the connections belong to the client, which the caller closes after Lockkeeper.
// After a failure behind one address, the Conn may make a connection of its own.
// lockkeeper.Client.Close closes it, or it ends after 15 to 30 s without a request.
type Conn struct {
	client rueidis.Client
	ping   time.Duration
	finder script.Finder
	own    *ownConn // nil for clients with more than one address

	gate      *gate.Gate // of the one server; of a cluster, only while its slots are unknown
	gates     gate.Set   // of the primaries of a cluster
	slots     atomic.Pointer[[]script.SlotRange]
	firstLook sync.Once // for the slots
}

var (
	_ lockkeeper.Conn      = (*Conn)(nil)
	_ lockkeeper.Scanner   = (*Conn)(nil)
	_ lockkeeper.Commander = (*Conn)(nil)
	_ lockkeeper.Pipeliner = (*Conn)(nil)
	_ lockkeeper.OneServer = (*Conn)(nil)
)

// New returns a Conn that sends its requests through client, each of them once: rueidis repeats only
// commands that are marked as read-only, which scripts are not.
//
// A call returns at its context's deadline. In two places, rueidis may wait longer: for another call that is
// connecting, and for room in a full queue. So a call runs in a goroutine, which ends on its own within the client's
// timeouts, unless a call of the last 10 ms was answered. If the connection breaks within these 10 ms, a call can
// still wait for another one that connects, up to Dialer.Timeout.
func New(client rueidis.Client) *Conn {
	c := &Conn{client: client, ping: pingEvery}
	described := c.describeServer()
	switch client.Mode() {
	case rueidis.ClientModeStandalone:
		c.own = &ownConn{client: client}
		described.Ping, described.Bypass = c.pingOnNewConnection, c.leaveSharedConnections
	case rueidis.ClientModeCluster:
		// Rueidis picks a random node for a look. One that connects to the silent node lasts as
		// long as ClientOption.Dialer.Timeout, and the others must not wait for it.
		c.finder.Most, c.finder.Look = 32, c.lookForPrimaries
		c.finder.IsSameServer = func(a, b string) bool { return c.Gate(a) == c.Gate(b) }
		described.Ping = func(ctx context.Context, _ string, kind gate.PingKind) error {
			return c.pingServer(ctx, "", kind) // the gate is for all nodes, so any may answer
		}
	}
	c.gate = gate.New(described)
	return c
}

// OneServer implements lockkeeper.OneServer.
func (c *Conn) OneServer() bool { return c.client.Mode() != rueidis.ClientModeCluster }

// EvalSha implements lockkeeper.Conn.
func (c *Conn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.do(ctx, firstOf(keys), c.client.B().Evalsha().Sha1(sha).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build())
}

// Eval implements lockkeeper.Conn.
func (c *Conn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.do(ctx, firstOf(keys), c.client.B().Eval().Script(src).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build())
}

func firstOf(keys []string) string {
	if len(keys) == 0 {
		return ""
	}
	return keys[0]
}

// A request is a command with the Conn that sends it.
type request struct {
	conn *Conn
	key  string // the first one, or ""
	cmd  rueidis.Completed
}

// do runs one command. key is its first key, or "".
func (c *Conn) do(ctx context.Context, key string, cmd rueidis.Completed) (any, error) {
	c.firstLook.Do(c.finder.Start)
	g := c.Gate(key)
	value, err := gate.Send(ctx, g, key, request{c, key, cmd}, sendRequest)
	if err != nil && g.Failure() != nil {
		c.finder.Note(key, err)
	}
	return value, err
}

// sendRequest sends a request that its gate has admitted.
func sendRequest(ctx context.Context, r request) (any, error) {
	c := r.conn
	defer c.finder.Follow()()
	result := c.doOnConnection(ctx, r.cmd)
	if script.DialError(result.NonRedisError()) != nil && !c.OneServer() {
		result = c.redirected(ctx, r.cmd.Pin())
	}
	value, err := replyOrFailure(ctx, result)
	if errors.Is(err, rueidis.ErrClosing) && c.isClosed(ctx, r.key) {
		return nil, fmt.Errorf("%w: %w", err, script.ErrClientClosed)
	}
	c.finder.Note(r.key, err)
	return value, err
}

// isClosed reports whether the client is closed. Rueidis has the same error for a single connection that is closed, as in
// a failover, but the next request gets another one then.
func (c *Conn) isClosed(ctx context.Context, key string) bool {
	return errors.Is(c.client.Do(ctx, c.pingCommand(key).Build()).NonRedisError(), rueidis.ErrClosing)
}

// doOnConnection runs a command on the client's shared connections or, after a failure, on the Conn's own.
func (c *Conn) doOnConnection(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	if c.own.isOpen() {
		return c.own.do(ctx, cmd)
	}
	return c.client.Do(ctx, cmd)
}
