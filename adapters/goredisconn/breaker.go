package goredisconn

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file connects go-redis to the per-server circuit breakers, which queue requests during an outage and ping the
// server until it recovers. Separately, Conn.finder detects a failover from request errors and looks up the new
// primary.

// Gate returns the circuit breaker that package lockkeeper uses to limit requests to a failing server.
// The result is internal and not part of the stable API.
func (c *Conn) Gate(key string) *breaker.Breaker {
	server := c.serverOf(key)
	if server == nil || c.OneServer() {
		return c.breaker
	}

	return c.breakerOf(server)
}

// breakerOf returns the breaker of a server in a cluster or a ring.
func (c *Conn) breakerOf(server *redis.Client) *breaker.Breaker {
	return c.breakers.Get(server.Options().Addr, func() breaker.Client {
		if _, isCluster := c.rdb.(*redis.ClusterClient); isCluster {
			server.AddHook(reloadHook{c, server})
		}

		return c.describeServer(server)
	})
}

// serverOf returns the client for the server that owns key, or nil if that is unknown. It does not contact Redis.
// The server is never known for a wrapper, which may rewrite the key.
func (c *Conn) serverOf(key string) (server *redis.Client) {
	switch rdb := c.rdb.(type) {
	case *redis.Client:
		server = rdb
	case *redis.Ring:
		server, _ = rdb.GetShardClientForKey(key)
	case *redis.ClusterClient:
		if c.knowsSlots.Load() {
			server, _ = rdb.MasterForKey(context.Background(), key)
		}
	}

	return server
}

// checkSlotsLoaded sets knowsSlots once go-redis has loaded the cluster's slot map, which it never discards.
func (c *Conn) checkSlotsLoaded() {
	cluster, ok := c.rdb.(*redis.ClusterClient)
	if !ok || c.knowsSlots.Load() {
		return
	}

	canceled, cancel := context.WithCancel(context.Background()) // prevents go-redis from fetching the slot map
	cancel()
	if _, err := cluster.MasterForKey(canceled, ""); err == nil {
		c.knowsSlots.Store(true)
	}
}

// describeServer returns the breaker configuration for server, which is nil if unknown.
func (c *Conn) describeServer(server *redis.Client) breaker.Client {
	described := breaker.Client{Name: "goredisconn", Conn: c, Ping: c.pingServer, HonorsDeadline: c.honorsDeadline}
	if server != nil {
		described.PoolSize = server.Options().PoolSize
	}

	if _, isCluster := c.rdb.(*redis.ClusterClient); isCluster && server != nil {
		described.PipelineWait = c.evalWait
		if hooksSeePipelines(c.rdb) && hooksSeePipelines(server) {
			described.Pipeline = c.pipelineScripts
		}
	}

	return described
}

// honorsDeadline implements breaker.Client.HonorsDeadline. While the primary is lost, go-redis may be stuck connecting
// to a dead server.
func (c *Conn) honorsDeadline(time.Duration, int) bool {
	isSearching := c.finder.Lookup != nil && c.finder.Lost()
	return !c.mayIgnoreDeadline && !isSearching
}

// pingServer implements breaker.Client.Ping. go-redis dials only when it has no idle connections, and those may all be
// dead. After one has failed, a short ping therefore tests them all concurrently, as soon as the server responds on a
// new connection.
func (c *Conn) pingServer(ctx context.Context, key string, kind breaker.PingKind) error {
	server, reason := c.serverOf(key), c.Gate(key).Failure()
	wasUnanswered := script.ErrorText(reason) == "" && !breaker.IsUnsent(reason) // the request that tripped the breaker
	idleMayBeDead := kind == breaker.RepeatedPing || (kind == breaker.FirstPing && wasUnanswered)
	switch {
	case server == nil:
		return c.pingOnce(ctx, "") // this breaker covers all servers, so any of them will do
	case c.OneServer() && server.PoolStats().IdleConns == 0 && script.DialError(reason) != nil:
		// After PoolSize failed dials, the pool dials only once a second, so wait for a restart outside it. A different error
		// proves nothing, because a hook may redirect the pool's dials.
		err := probe(ctx, server.Options())
		if dial := script.DialError(err); dial != nil && dial.Error() == script.DialError(reason).Error() {
			return err
		}

		return c.pingOnce(ctx, key)
	case !idleMayBeDead || server.PoolStats().IdleConns == 0:
		return c.pingOnce(ctx, key)
	}

	checkIdle := func(limited context.Context) error {
		err := c.pingConcurrently(limited, key, int(server.PoolStats().IdleConns)+1)
		if err == nil || script.ErrorText(err) != "" {
			return err
		}

		return c.pingOnce(ctx, key) // the dead connections may have filled the pool
	}

	return breaker.ProbeFirst(ctx,
		func(ctx context.Context) error { return probe(ctx, server.Options()) },
		checkIdle,
		func(ctx context.Context) error { return c.pingOnce(ctx, key) })
}

// probe waits for any reply on a connection outside the pool. It doesn't authenticate, since an error reply also shows
// that the server is up.
func probe(ctx context.Context, o *redis.Options) error {
	conn, err := o.Dialer(ctx, o.Network, o.Addr)
	if err != nil {
		return fmt.Errorf("goredisconn: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()

	_, err = io.WriteString(conn, "*1\r\n$4\r\nPING\r\n")
	if err == nil {
		_, err = conn.Read(make([]byte, 256))
	}

	if err != nil {
		return fmt.Errorf("goredisconn: %w", err)
	}

	return nil
}

func (c *Conn) pingConcurrently(ctx context.Context, key string, count int) error {
	var pings sync.WaitGroup
	errs := make([]error, count)
	for i := range errs {
		pings.Go(func() { errs[i] = script.Catch(func() error { return c.pingOnce(ctx, key) }) })
	}
	pings.Wait()

	if slices.Contains(errs, nil) {
		return nil
	}

	return errs[0]
}

func (c *Conn) pingOnce(ctx context.Context, key string) error {
	var keys []string
	if key != "" {
		keys = append(keys, key)
	}

	r := newScriptRequest(ctx, "eval", script.PingSource, keys, nil)
	r.conn, r.isPing = c, true
	_, err := sendRequest(ctx, r)
	return err
}

// pingSender returns a client for the server of key if possible, because cluster and ring clients ignore the deadline.
func (c *Conn) pingSender(key string) redis.UniversalClient {
	if server := c.serverOf(key); server != nil && !c.OneServer() {
		return withDeadlinesIfAllowed(server)
	}

	return c.sender
}

// addPoolHint adds advice to the error of a timed-out or unsent request if the pool is exhausted.
func (c *Conn) addPoolHint(key string, err error) error {
	server := c.serverOf(key)
	if server == nil || !errors.Is(err, context.DeadlineExceeded) && !breaker.IsUnsent(err) {
		return err
	}

	stats, size := server.PoolStats(), server.Options().PoolSize
	if int(stats.TotalConns)-int(stats.IdleConns) < size {
		return err
	}

	return fmt.Errorf("%w; all %d connections of the client's pool are in use: "+
		"enlarge it with pool_size=N in the Redis URL or with PoolSize in Go, or don't share the client", err, size)
}
