package goredisconn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A Conn is a go-redis client with the methods that Lockkeeper needs. It is safe for concurrent use. It
// has nothing to close: the connections belong to the client, which the caller closes after Lockkeeper.
type Conn struct {
	rdb redis.UniversalClient
	// sender sends single requests: rdb, or a punctual client over its pool.
	sender redis.UniversalClient
	// leave is set for a client that may stay in a call after the context's deadline. Then the Conn
	// returns, and the call ends on its own.
	leave bool
	ping  time.Duration

	finder script.Finder
}

var (
	_ lockkeeper.Conn      = (*Conn)(nil)
	_ lockkeeper.Scanner   = (*Conn)(nil)
	_ lockkeeper.Commander = (*Conn)(nil)
	_ lockkeeper.Pipeliner = (*Conn)(nil)
)

// New returns a Conn that sends its requests through rdb, with its hooks and its pool. Call it once for
// each client, after adding hooks to it.
//
// For a *redis.Client, including one from redis.NewFailoverClient, the Conn sends its requests over the
// same pool, but with options that respect the deadline of a context, which go-redis does not support
// for a single request. Before go-redis 9.24, New adds a hook for that, which only affects the requests
// of this Conn. Hooks that are added after New don't see these requests, unless the client has
// Options.ContextTimeoutEnabled.
//
// For any other client, such as a *redis.ClusterClient, a call returns when its context ends. go-redis goes on
// with it in the background, and keeps its connection for at most the client's own timeouts. The same is true
// for a *redis.Client whose ReadTimeout or WriteTimeout is -2, which forbids deadlines.
func New(rdb redis.UniversalClient) *Conn {
	c := &Conn{rdb: rdb, sender: rdb, leave: true, ping: pingEvery}
	setFinder(&c.finder, rdb)
	client, ok := rdb.(*redis.Client)
	if !ok {
		return c
	}
	opts := client.Options()
	if opts.ReadTimeout < 0 || opts.WriteTimeout < 0 {
		// A deadline that this Conn left on a connection would also end requests of the client's other
		// users, who never set one.
		return c
	}
	switch {
	case opts.ContextTimeoutEnabled:
	case withTimeoutKeepsHooks():
		c.sender = punctual(client)
	default:
		client.AddHook(deadlineHook{punctual(client)})
	}
	c.leave = false
	return c
}

// punctual returns a client over the same pool that respects the deadlines of contexts. Only
// WithTimeout makes a client with its own options on the pool of another. go-redis reads the options at
// each call, so they can be changed before the first one. TestSuite fails if that changes.
func punctual(rdb *redis.Client) *redis.Client {
	own := rdb.WithTimeout(rdb.Options().ReadTimeout)
	opts := own.Options()
	opts.WriteTimeout = rdb.Options().WriteTimeout
	opts.ContextTimeoutEnabled = true
	opts.MaxRetries = 0 // also for the commands that open a connection
	return own
}

// withTimeoutKeepsHooks reports whether a client from WithTimeout has the hooks of the original one, as it does
// since go-redis 9.24.
func withTimeoutKeepsHooks() bool {
	var minor int
	_, err := fmt.Sscanf(redis.Version(), "9.%d", &minor)
	return err != nil || minor >= 24
}

// A deadlineHook sends requests of this package through another client, which an older go-redis has made
// without the hooks of the original one. This way, those run first.
type deadlineHook struct{ own *redis.Client }

func (h deadlineHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if r, ok := cmd.(*request); ok {
			return h.own.Process(ctx, r)
		}
		return next(ctx, cmd)
	}
}

func (deadlineHook) DialHook(next redis.DialHook) redis.DialHook { return next }

func (deadlineHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// A request is a command that go-redis doesn't retry.
type request struct {
	*redis.Cmd
	leave  bool // see Conn
	key    int8 // the place of the first key among the arguments; 0 if there is none
	script string
	few    [16]any // backs the arguments if there are few
}

// NoRetry is called by go-redis before it sends a command again, whatever Options.MaxRetries is.
func (*request) NoRetry() bool { return true }

// Clone keeps go-redis from turning a request into a plain command.
func (r *request) Clone() redis.Cmder {
	return &request{Cmd: r.Cmd.Clone().(*redis.Cmd), leave: r.leave, key: r.key, script: r.script}
}

// OneServer implements lockkeeper.OneServer.
func (c *Conn) OneServer() bool {
	_, ok := c.rdb.(*redis.Client)
	return ok
}

// EvalSha implements lockkeeper.Conn. Hooks, such as those for tracing, see the script's SHA-1 and the
// keys, but only pointers in place of args. That saves an allocation for each, and keeps the owners'
// tokens out of logs.
func (c *Conn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.script(ctx, "evalsha", sha, keys, args)
}

// Eval implements lockkeeper.Conn. Hooks see the same as for EvalSha.
func (c *Conn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.script(ctx, "eval", src, keys, args)
}

// script runs one script. verb is an any, because converting a constant to any costs nothing.
func (c *Conn) script(ctx context.Context, verb any, script string, keys, args []string) (any, error) {
	r := &request{script: script, leave: c.mayLeave() || c.isSecondTry(ctx)}
	if r.leave {
		args = slices.Clone(args) // go-redis may still read them after this call has returned
	}
	list := r.few[:0]
	if n := 3 + len(keys) + len(args); n > len(r.few) {
		list = make([]any, 0, n)
	}
	list = append(list, verb, &r.script, len(keys))
	if len(keys) > 0 {
		r.key = int8(len(list))
	}
	for _, key := range keys {
		list = append(list, key)
	}
	for i := range args {
		list = append(list, &args[i])
	}
	r.Cmd = redis.NewCmd(ctx, list...)
	return c.do(ctx, r)
}

// mayLeave reports whether the Conn may have to return before go-redis does. While no server answers,
// go-redis may be connecting to one that never will.
func (c *Conn) mayLeave() bool { return c.leave || c.finder.Look != nil && c.finder.Lost() }

// isSecondTry reports whether go-redis may be connecting to a silent server, although no request has failed yet.
func (c *Conn) isSecondTry(ctx context.Context) bool {
	return c.finder.Look != nil && script.IsSecondTry(ctx)
}

// blamePool adds to the error of a request that ran out of time that its pool has no free connection, if that is so.
func (c *Conn) blamePool(ctx context.Context, r *request, err error) error {
	if !errors.Is(err, context.DeadlineExceeded) || r.key == 0 {
		return err
	}
	client, _ := c.rdb.(*redis.Client)
	key := r.Args()[r.key].(string)
	switch rdb := c.rdb.(type) {
	case *redis.Ring:
		client, _ = rdb.GetShardClientForKey(key)
	case *redis.ClusterClient:
		spent, cancel := context.WithCancel(ctx) // go-redis must not ask for the slots now
		cancel()
		client, _ = rdb.MasterForKey(spent, key)
	}
	if client == nil {
		return err
	}
	stats, size := client.PoolStats(), client.Options().PoolSize
	if int(stats.TotalConns)-int(stats.IdleConns) < size {
		return err
	}
	return fmt.Errorf("%w; all %d connections of the client's pool are in use: raise PoolSize, or give Lockkeeper a client of its own", err, size)
}

// do runs one request.
func (c *Conn) do(ctx context.Context, r *request) (any, error) {
	if err := c.checkShard(r); err != nil {
		return nil, failure(ctx, err)
	}
	began := time.Now()
	err := c.process(ctx, r)
	if err == nil {
		err = c.checkShard(r) // the ring may have changed its mind since
	}
	if err != nil && c.replaced(ctx, r, err) {
		err = c.process(ctx, r)
	}
	if err != nil {
		err = c.blamePool(ctx, r, failure(ctx, err))
	}
	c.finder.NoteRequest(ctx, time.Since(began), err)
	if err != nil {
		return nil, err
	}
	return reply(r.Val())
}

func (c *Conn) process(ctx context.Context, r *request) error {
	ctx, stop := c.finder.Follow(ctx)
	defer stop()
	if r.leave {
		return script.OrLeave(ctx, func() error { return c.sender.Process(ctx, r) })
	}
	return c.sender.Process(ctx, r)
}
