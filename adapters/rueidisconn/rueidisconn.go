package rueidisconn

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Conn is a rueidis client with the methods that Lockkeeper needs. It is safe for concurrent use. It
// has nothing to close: the connections belong to the client, which the caller closes after Lockkeeper.
// After a failover behind one address, the Conn may make a connection of its own.
// lockkeeper.Client.Close closes it, or it ends after 15 to 30 s without a request.
type Conn struct {
	client rueidis.Client
	start  time.Time
	ping   time.Duration

	// When, after start, the last answered call began; 0 after a call without an answer.
	answered atomic.Int64
	streak   atomic.Int32 // answers since the last failure, up to about warmStreak

	finder script.Finder
	own    *ownConn // nil for clients with more than one address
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
	c := &Conn{client: client, start: time.Now(), ping: pingEvery}
	setFinder(&c.finder, client)
	if client.Mode() == rueidis.ClientModeStandalone {
		c.own = &ownConn{client: client}
	}
	return c
}

// OneServer implements lockkeeper.OneServer.
func (c *Conn) OneServer() bool { return c.client.Mode() != rueidis.ClientModeCluster }

// EvalSha implements lockkeeper.Conn.
func (c *Conn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.do(ctx, c.client.B().Evalsha().Sha1(sha).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build())
}

// Eval implements lockkeeper.Conn.
func (c *Conn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.do(ctx, c.client.B().Eval().Script(src).Numkeys(int64(len(keys))).Key(keys...).Arg(args...).Build())
}

// How long an answer proves that the next call will not wait for a connection, and how often an answer
// is recorded, so that concurrent calls don't all write it.
const (
	provenFor = int64(10 * time.Millisecond)
	noteEvery = int64(time.Millisecond)
)

// warmStreak is after how many answers in a row all shared connections are likely to be open. Rueidis picks one of
// four at random, and a call that meets one while it connects waits for that, whatever its context says.
const warmStreak = 64

// do runs one command.
func (c *Conn) do(ctx context.Context, cmd rueidis.Completed) (any, error) {
	began := time.Now()
	value, err := c.send(ctx, cmd)
	c.finder.NoteRequest(ctx, time.Since(began), err)
	if err != nil && c.own != nil && !script.IsSecondTry(ctx) {
		c.own.note(err, time.Since(began))
	}
	return value, err
}

func (c *Conn) send(ctx context.Context, cmd rueidis.Completed) (any, error) {
	ctx, stop := c.finder.Follow(ctx)
	defer stop()
	began, answered := int64(time.Since(c.start)), c.answered.Load()
	isWarm := c.streak.Load() >= warmStreak
	var result rueidis.RedisResult
	if proven := answered > 0 && began-answered < provenFor && isWarm; (proven || ctx.Done() == nil) && !c.finder.Lost() && !script.IsSecondTry(ctx) {
		result = c.doOnConnection(ctx, cmd)
	} else {
		result = orLeave(ctx, cmd, c.doOnConnection)
	}
	if script.Unsent(result.NonRedisError()) != nil && !c.OneServer() {
		result = orLeave(ctx, cmd.Pin(), c.redirected)
	}
	if err := result.NonRedisError(); err != nil {
		c.answered.Store(0)
		c.streak.Store(0)
		return nil, failure(ctx, err)
	}
	if !isWarm {
		c.streak.Add(1)
	}
	if answered == 0 || began-answered > noteEvery {
		c.answered.Store(max(began, 1))
	}
	return reply(result)
}

// doOnConnection runs a command on the client's shared connections or, after a failover, on the Conn's own.
func (c *Conn) doOnConnection(ctx context.Context, cmd rueidis.Completed) rueidis.RedisResult {
	switch {
	case c.own != nil && script.IsSecondTry(ctx):
		return c.own.doOnNew(ctx, cmd)
	case c.own != nil && c.own.wanted.Load():
		return c.own.do(ctx, cmd)
	}
	return c.client.Do(ctx, cmd)
}

// grace is how long a call may go on after the end of its context. Most calls end by themselves in this
// time, and the next one finds a broken connection replaced.
const grace = 20 * time.Millisecond

// orLeave runs a command through do. If ctx has ended and the command does not, it returns the error of
// ctx, and the command ends on its own.
func orLeave(ctx context.Context, cmd rueidis.Completed, do func(context.Context, rueidis.Completed) rueidis.RedisResult) rueidis.RedisResult {
	if err := ctx.Err(); err != nil {
		return rueidis.NewErrorResult(err)
	}
	result := make(chan rueidis.RedisResult, 1)
	go func() {
		var r rueidis.RedisResult
		if err := script.Catch(func() error { r = do(ctx, cmd); return nil }); err != nil {
			r = rueidis.NewErrorResult(err)
		}
		result <- r
	}()
	select {
	case r := <-result:
		return r
	case <-ctx.Done():
	}
	select {
	case r := <-result:
		return r
	case <-time.After(grace):
		return rueidis.NewErrorResult(ctx.Err())
	}
}
