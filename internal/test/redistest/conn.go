package redistest

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper"
)

// pingEvery is how long Listen lets a connection idle before it sends a ping, and how long it waits for the reply.
const pingEvery = 3 * time.Second

// A Conn is a minimal RESP2 client with a connection pool and no pipelining. It implements lockkeeper.Conn strictly:
// deadlines and cancellation interrupt a call immediately, failed connections are discarded, and requests are never
// retried.
//
// It is safe for concurrent use. The fields are set before the first call.
type Conn struct {
	User     string // empty means the default user
	Password string // empty means no AUTH
	DB       int
	TLS      *tls.Config

	addr     string
	bridge   *Bridge       // nil for a plain socket
	ping     time.Duration // pingEvery, unless a test overrides it
	requests atomic.Int64

	mu     sync.Mutex
	closed bool
	idle   []*respConn
	open   map[*respConn]struct{} // also those that are in use
}

var (
	_ lockkeeper.Conn      = (*Conn)(nil)
	_ lockkeeper.Scanner   = (*Conn)(nil)
	_ lockkeeper.OneServer = (*Conn)(nil)
)

var errClosed = errors.New("redistest: client is closed")

// NewConn returns a client of the server at addr. It connects at the first call.
func NewConn(addr string) *Conn {
	return &Conn{addr: addr, ping: pingEvery, open: make(map[*respConn]struct{})}
}

// Close closes all connections; calls in progress fail.
func (c *Conn) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.closed = true
	for w := range c.open {
		_ = w.Close() // the connection is given up anyway
	}

	c.idle, c.open = nil, nil
}

// Requests returns how many commands were sent by EvalSha, Eval, Scan and Do;
// AUTH, SELECT and what Listen sends are not counted.
func (c *Conn) Requests() int64 { return c.requests.Load() }

// OneServer implements lockkeeper.OneServer.
func (c *Conn) OneServer() bool { return true }

// InProcess makes a client behind a Bridge use only the bubble's fake clock.
func (c *Conn) InProcess() bool { return c.bridge != nil }

// EvalSha implements lockkeeper.Conn.
func (c *Conn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.Do(ctx, scriptCommand("EVALSHA", sha, keys, args)...)
}

// Eval implements lockkeeper.Conn.
func (c *Conn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.Do(ctx, scriptCommand("EVAL", src, keys, args)...)
}

// EvalWait implements lockkeeper.ReplicaWaiter.
func (c *Conn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (reply any, have int, err error) {
	count, err := c.withConn(ctx, func(w *respConn) (_ any, err error) {
		if reply, err = w.roundTrip(scriptCommand("EVAL", src, keys, args)); err != nil {
			return nil, err
		}

		return w.roundTrip([]string{"WAIT", strconv.Itoa(replicas), strconv.FormatInt(timeout.Milliseconds(), 10)})
	})

	n, _ := count.(int64)
	return reply, int(n), err
}

func scriptCommand(verb, script string, keys, args []string) []string {
	return slices.Concat([]string{verb, script, strconv.Itoa(len(keys))}, keys, args)
}

// Do runs one command. Its reply is nil, int64, string or []any of these. An error of the server,
// also inside an array, is a *lockkeeper.ReplyError. If ctx ends first, the error is ctx's, and
// the command may or may not have run.
func (c *Conn) Do(ctx context.Context, args ...string) (any, error) {
	return c.withConn(ctx, func(w *respConn) (any, error) { return w.roundTrip(args) })
}

// withConn makes one request on a connection of the pool.
func (c *Conn) withConn(ctx context.Context, use func(*respConn) (any, error)) (any, error) {
	w, err := c.get(ctx)
	if err != nil {
		return nil, contextError(ctx, err)
	}

	stop := w.bind(ctx)
	c.requests.Add(1)
	reply, err := use(w)
	// If ctx ended before stop was called, its deadline may still be set on the connection. So
	// the connection can't be used again, even if the reply came in time.
	_, isReply := replyCode(err)
	c.put(w, stop() && (err == nil || isReply))
	if isReply || err == nil {
		return reply, err
	}

	return nil, contextError(ctx, err)
}

// Scan implements lockkeeper.Scanner for one server.
func (c *Conn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		for cursor := "0"; ; {
			reply, err := c.Do(ctx, "SCAN", cursor, "MATCH", match, "COUNT", "512")
			if err != nil {
				yield("", err)
				return
			}

			page := reply.([]any)
			for _, key := range page[1].([]any) {
				if !yield(key.(string), nil) {
					return
				}
			}

			if cursor = page[0].(string); cursor == "0" {
				return
			}
		}
	}
}

// Listen implements lockkeeper.Conn on a dedicated connection. It pings the server when idle, and fails if there is
// no reply.
func (c *Conn) Listen(ctx context.Context, channel string, ready func(), message func(payload string)) error {
	w, err := c.dial(ctx)
	if err != nil {
		return contextError(ctx, err)
	}
	defer c.put(w, false)
	defer w.bind(ctx)()

	return contextError(ctx, w.listen(ctx, c.ping, channel, ready, message))
}

// get returns an idle connection or a new one.
func (c *Conn) get(ctx context.Context) (*respConn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}

	c.mu.Lock()
	if n := len(c.idle); n > 0 {
		w := c.idle[n-1]
		c.idle = c.idle[:n-1]
		c.mu.Unlock()
		return w, nil
	}
	c.mu.Unlock()
	return c.dial(ctx)
}

// put returns a healthy connection to the pool. It closes a broken one along with all idle connections, which are
// probably broken too and would each fail a call.
func (c *Conn) put(w *respConn, healthy bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return // Close has closed w as well
	}

	if healthy {
		c.idle = append(c.idle, w)
		return
	}

	for _, w := range append(c.idle, w) {
		_ = w.Close() // the connection is given up anyway
		delete(c.open, w)
	}

	c.idle = nil
}

// dial creates a connection that is ready for use.
func (c *Conn) dial(ctx context.Context) (*respConn, error) {
	dial := new(net.Dialer).DialContext
	if c.bridge != nil {
		dial = c.bridge.Dial
	}

	conn, err := dial(ctx, "tcp", c.addr)
	if err != nil {
		return nil, err
	}

	if c.TLS != nil {
		conn = tls.Client(conn, c.TLS)
	}

	w := &respConn{Conn: conn, r: bufio.NewReader(conn)}
	if err := c.register(w); err != nil {
		return nil, err
	}

	stop := w.bind(ctx)
	err = c.handshake(w)
	if !stop() && err == nil {
		err = ctx.Err()
	}

	if err != nil {
		c.put(w, false)
		return nil, err
	}

	return w, nil
}

// handshake authenticates a new connection and selects its database.
func (c *Conn) handshake(w *respConn) error {
	auth := []string{"AUTH", c.Password}
	if c.User != "" {
		auth = []string{"AUTH", c.User, c.Password}
	}

	if c.Password != "" {
		if _, err := w.roundTrip(auth); err != nil {
			return err
		}
	}

	if c.DB != 0 {
		if _, err := w.roundTrip([]string{"SELECT", strconv.Itoa(c.DB)}); err != nil {
			return err
		}
	}

	return nil
}

// register adds w to the connections that Close closes. If Close was called before, register
// closes w.
func (c *Conn) register(w *respConn) error {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		_ = w.Close() // unused
		return errClosed
	}

	c.open[w] = struct{}{}
	return nil
}

// replyCode returns the code of an error that the server sent.
func replyCode(err error) (code string, isReply bool) {
	var reply *lockkeeper.ReplyError
	if !errors.As(err, &reply) {
		return "", false
	}

	return reply.Code, true
}

// contextError wraps ctx's error, with err as text, if ctx is done and err isn't an error reply. It also checks the
// deadline itself, because the socket can time out just before ctx does.
func contextError(ctx context.Context, err error) error {
	cause := ctx.Err()
	if deadline, ok := ctx.Deadline(); cause == nil && ok && !time.Now().Before(deadline) {
		cause = context.DeadlineExceeded
	}

	if cause == nil || errors.Is(err, cause) {
		return err
	}

	if _, isReply := replyCode(err); isReply {
		return err
	}

	return fmt.Errorf("%w (%v)", cause, err)
}
