package redigoconn

import (
	"context"
	"errors"
	"iter"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Conn is a redigo pool with the methods that Lockkeeper needs. It is safe for concurrent use. It has
// nothing to close: the connections belong to the pool, which the caller closes after Lockkeeper.
type Conn struct {
	pool  *redis.Pool
	start time.Time
	ping  time.Duration

	borrowing atomic.Int64 // calls that are getting a connection
	answered  atomic.Int64 // when, after start, a call was last answered; 0 after a call without an answer
	stale     atomic.Bool  // the idle connections may lead to a server that has gone or has become a replica

	finder script.Finder // only for hasMoved
}

var (
	_ lockkeeper.Conn      = (*Conn)(nil)
	_ lockkeeper.Scanner   = (*Conn)(nil)
	_ lockkeeper.Commander = (*Conn)(nil)
	_ lockkeeper.OneServer = (*Conn)(nil)
)

// New returns a Conn that sends its requests through pool, each of them once.
//
// When a server answers that it is a replica, or gives no answer, the Conn closes the idle connections
// of the pool. The next request dials, and finds the current primary.
func New(pool *redis.Pool) *Conn {
	return &Conn{pool: pool, start: time.Now(), ping: pingEvery}
}

// OneServer implements lockkeeper.OneServer.
func (c *Conn) OneServer() bool { return true }

// EvalSha implements lockkeeper.Conn.
func (c *Conn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.script(ctx, "EVALSHA", sha, keys, args)
}

// Eval implements lockkeeper.Conn.
func (c *Conn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.script(ctx, "EVAL", src, keys, args)
}

func (c *Conn) script(ctx context.Context, verb, script string, keys, args []string) (any, error) {
	list := make([]any, 0, 2+len(keys)+len(args))
	list = append(list, script, len(keys))
	return c.do(ctx, verb, appendAll(appendAll(list, keys), args))
}

// Command implements lockkeeper.Commander.
func (c *Conn) Command(ctx context.Context, name, key string, args ...string) (any, error) {
	return c.do(ctx, name, appendAll(append(make([]any, 0, 1+len(args)), key), args))
}

// Scan implements lockkeeper.Scanner.
func (c *Conn) Scan(ctx context.Context, match string) iter.Seq2[string, error] {
	return func(yield func(string, error) bool) {
		script.ScanKeys("redigoconn", yield, func(cursor, count string) (any, error) {
			return c.do(ctx, "SCAN", []any{cursor, "MATCH", match, "COUNT", count})
		})
	}
}

func appendAll(list []any, values []string) []any {
	for _, value := range values {
		list = append(list, value)
	}
	return list
}

// do runs one command.
func (c *Conn) do(ctx context.Context, command string, args []any) (any, error) {
	isSecond := script.IsSecondTry(ctx)
	if isSecond {
		c.stale.Store(true)
	}
	conn, err := c.borrow(ctx)
	if err != nil {
		return nil, c.blamePool(failure(ctx, err))
	}
	sent := time.Since(c.start)
	raw, err := ask(ctx, conn, command, args)
	switch {
	case conn.Err() != nil:
		if !isSecond {
			c.unanswered(err, time.Since(c.start)-sent)
		}
		_ = conn.Close() // it is broken, and the pool notices
	case isFromReplica(err):
		c.stale.Store(true)
		drop(conn)
	default:
		_ = conn.Close() // back to the pool
	}
	if err != nil {
		return nil, failure(ctx, err)
	}
	if was := c.answered.Load(); was == 0 || int64(sent)-was > int64(noteEvery) {
		c.answered.Store(max(int64(sent), 1))
	}
	return reply(raw)
}

// ask sends a command and waits for its reply until the deadline of ctx. DoWithTimeout needs no
// goroutine, but limits only the reading, and notices no cancellation.
func ask(ctx context.Context, conn redis.Conn, command string, args []any) (any, error) {
	deadline, ok := ctx.Deadline()
	if !ok || !isSmall(args) {
		return redis.DoContext(conn, ctx, command, args...)
	}
	left := time.Until(deadline)
	if left <= 0 {
		return nil, context.DeadlineExceeded
	}
	return redis.DoWithTimeout(conn, left, command, args...)
}

// isSmall reports whether the operating system accepts a request at once, even if the server reads nothing.
func isSmall(args []any) bool {
	size := 0
	for _, arg := range args {
		if s, ok := arg.(string); ok {
			size += len(s)
		}
	}
	return size <= 8<<10
}

// longWait is how long a request must be unanswered to cast doubt on the other connections. A healthy
// server may need longer than a call's short deadline.
const longWait = 200 * time.Millisecond

// unanswered records that a connection broke after a wait.
func (c *Conn) unanswered(err error, wait time.Duration) {
	c.answered.Store(0)
	gaveUp := errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
	if !gaveUp || wait >= longWait {
		c.stale.Store(true)
	}
}

// isFromReplica reports whether the server gave an answer that a primary never gives. Servers before
// Redis 7 wrap the errors of scripts, so that the code comes later in the text.
func isFromReplica(err error) bool {
	var sent redis.Error
	if !errors.As(err, &sent) {
		return false
	}
	line := string(sent)
	return strings.Contains(line, "READONLY ") || strings.HasPrefix(line, "MASTERDOWN ") || strings.HasPrefix(line, "LOADING ")
}
