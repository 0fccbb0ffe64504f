package goredisconn

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A Conn adapts a go-redis client for Lockkeeper. It is safe for concurrent use.
//
// A Conn doesn't need closing. The go-redis client owns the connections; close it after closing the
// Lockkeeper client.
type Conn struct {
	rdb redis.UniversalClient
	// sender sends single requests: rdb, or a client over its pool that respects deadlines.
	sender redis.UniversalClient
	// mayIgnoreDeadline is set for a client that may stay in a call after the context's deadline. Then the Conn
	// returns, and the call ends on its own.
	mayIgnoreDeadline bool
	ping              time.Duration

	finder   script.Finder
	breaker  *breaker.Breaker // of the one server; of a cluster, only until its slots are known
	breakers breaker.Set      // of the servers of a cluster or a ring

	knowsSlots atomic.Bool // go-redis has loaded the slots of the cluster
	poolChecks sync.Map    // has the *redis.Client of each server for which checkPipelinePool is running
}

var (
	_ lockkeeper.Conn      = (*Conn)(nil)
	_ lockkeeper.Scanner   = (*Conn)(nil)
	_ lockkeeper.Commander = (*Conn)(nil)
	_ lockkeeper.Pipeliner = (*Conn)(nil)
)

// New returns a Conn that uses rdb's connection pool and hooks. Call it once per client, after adding
// any hooks.
//
// With a *redis.Client, including one from redis.NewFailoverClient, the Conn shares the pool but uses
// its own options to honor context deadlines, which go-redis can't enable per request. For go-redis
// versions before 9.24, New does this by adding a hook that affects only this Conn's requests. Hooks
// added after New don't see the Conn's requests unless Options.ContextTimeoutEnabled is set.
//
// With any other client, such as a *redis.ClusterClient, a call returns when its context is done. The
// request continues in the background and holds its connection no longer than the client's timeouts
// allow. This also applies to a *redis.Client that disables deadlines with a ReadTimeout or
// WriteTimeout of -2.
//
// With a *redis.ClusterClient, concurrent requests for one node share a pipeline, so a hook receives
// them in its ProcessPipelineHook. If a hook implements only ProcessHook, they are sent separately.
// With go-redis 9.24 or newer, the Conn adds a hook to each primary's client, which affects only the
// Conn's own reloads of the slot map.
func New(rdb redis.UniversalClient) *Conn {
	c := newPlainConn(rdb, pingEvery)
	setFinder(&c.finder, rdb)
	c.finder.IsSameServer = func(a, b string) bool { return c.Gate(a) == c.Gate(b) }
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
	case opts.ContextTimeoutEnabled: // the client keeps deadlines by itself
	case withTimeoutKeepsHooks():
		c.sender = withDeadlines(client)
	default:
		client.AddHook(deadlineHook{withDeadlines(client)})
	}

	c.mayIgnoreDeadline = false
	return c
}

// newPlainConn returns a Conn that uses rdb as it is.
func newPlainConn(rdb redis.UniversalClient, ping time.Duration) *Conn {
	c := &Conn{rdb: rdb, sender: rdb, mayIgnoreDeadline: true, ping: ping}
	client, _ := rdb.(*redis.Client)
	c.breaker = breaker.New(c.describeServer(client))
	return c
}

// withDeadlines returns a client over the same pool that respects the deadlines of contexts. Only
// WithTimeout makes a client with its own options on the pool of another. go-redis reads the options at
// each call, so they can be changed before the first one. TestSuite fails if that changes.
func withDeadlines(rdb *redis.Client) *redis.Client {
	own := rdb.WithTimeout(rdb.Options().ReadTimeout)
	opts := own.Options()
	opts.WriteTimeout = rdb.Options().WriteTimeout
	opts.ContextTimeoutEnabled = true
	opts.MaxRetries = 0 // also for the commands that open a connection
	return own
}

// withDeadlinesIfAllowed is withDeadlines, unless the options of the client forbid deadlines.
func withDeadlinesIfAllowed(rdb *redis.Client) *redis.Client {
	if opts := rdb.Options(); opts.ReadTimeout < 0 || opts.WriteTimeout < 0 {
		return rdb
	}

	return withDeadlines(rdb)
}

// withTimeoutKeepsHooks reports whether a client from WithTimeout has the hooks of the original one, as it does
// since go-redis 9.24.
func withTimeoutKeepsHooks() bool { return hasMinorVersion(24) }

// hasMinorVersion reports whether go-redis is version 9.least or newer.
func hasMinorVersion(least int) bool {
	var minor int
	_, err := fmt.Sscanf(redis.Version(), "9.%d", &minor)
	return err != nil || minor >= least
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
	conn   *Conn
	key    string // the first one, or ""
	isPing bool
	script string

	// They back the arguments if there are few.
	fewWords [16]any
	fewArgs  [6]string
}

// NoRetry is called by go-redis before it sends a command again, whatever Options.MaxRetries is.
func (*request) NoRetry() bool { return true }

// Clone keeps go-redis from turning a request into a plain command.
func (r *request) Clone() redis.Cmder { return &request{Cmd: r.Cmd.Clone().(*redis.Cmd), key: r.key} }

// OneServer implements lockkeeper.OneServer.
func (c *Conn) OneServer() bool {
	_, ok := c.rdb.(*redis.Client)
	return ok
}

// EvalSha implements lockkeeper.Conn. Hooks, such as tracing hooks, see the script's SHA-1 and keys,
// but receive args as pointers. This saves one allocation per argument and keeps owner tokens out of
// logs.
func (c *Conn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.do(ctx, newScriptRequest(ctx, "evalsha", sha, keys, args))
}

// Eval implements lockkeeper.Conn. See [Conn.EvalSha] for what hooks receive.
func (c *Conn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	return c.do(ctx, newScriptRequest(ctx, "eval", src, keys, args))
}

// newScriptRequest returns the request for a script. verb is an any, because converting a constant to any costs nothing.
func newScriptRequest(ctx context.Context, verb any, script string, keys, args []string) *request {
	r := &request{script: script}
	args = append(r.fewArgs[:0], args...) // go-redis may still read them after this call has returned
	list := r.fewWords[:0]
	if n := 3 + len(keys) + len(args); n > len(r.fewWords) {
		list = make([]any, 0, n)
	}

	list = append(list, verb, &r.script, len(keys))
	if len(keys) > 0 {
		r.key = keys[0]
	}

	for _, key := range keys {
		list = append(list, key)
	}

	for i := range args {
		list = append(list, &args[i])
	}

	r.Cmd = redis.NewCmd(ctx, list...)
	return r
}

// do runs one request.
func (c *Conn) do(ctx context.Context, r *request) (any, error) {
	if err := c.checkShard(r.key); err != nil {
		return nil, &breaker.UnsentError{Err: failure(ctx, err)}
	}

	r.conn = c
	b := c.Gate(r.key)
	value, err := breaker.Send(ctx, b, r.key, r, sendRequest)
	if err == nil {
		return value, nil
	}

	return nil, c.handleFailure(b, r.key, err)
}

// handleFailure looks for a new primary if the gate of a failed request is closed. It returns the error for the caller.
func (c *Conn) handleFailure(b *breaker.Breaker, key string, err error) error {
	if b.Failure() != nil {
		c.finder.Record(key, err)
	}

	return c.addPoolHint(key, err)
}

// sendRequest sends a request that its gate has admitted.
func sendRequest(ctx context.Context, r *request) (any, error) {
	c := r.conn
	err := c.process(ctx, r)
	if err == nil {
		err = c.checkShard(r.key) // the ring may have changed its mind since
	}

	// ErrClosed can also mean that a node has left the cluster, or that a failover has closed a new connection.
	if err == redis.ErrClosed || err != nil && c.replaced(ctx, r.key, err) {
		err = c.process(ctx, r)
	}

	if err == redis.ErrClosed { // a wrapped one may be of the client for a Sentinel
		return nil, &breaker.UnsentError{Err: failure(ctx, err), Failure: script.ErrClientClosed}
	}

	if err != nil {
		err = failure(ctx, err)
	}

	c.finder.Record(r.key, err)
	c.checkSlotsLoaded()
	if err != nil {
		return nil, err
	}

	return reply(r.Val())
}

func (c *Conn) process(ctx context.Context, r *request) error {
	defer c.finder.WatchRequest()()

	if r.isPing {
		return c.processPing(ctx, r)
	}

	return c.sender.Process(ctx, r)
}
