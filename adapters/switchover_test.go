package adapters_test

import (
	"context"
	"errors"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	redigo "github.com/gomodule/redigo/redis"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const (
	poolSize = 20
	poolName = "pooled" // the CLIENT SETNAME of the connections that fill a pool
)

// fullPools open a client whose application has left poolSize idle connections in the pool.
var fullPools = map[string]func(t *testing.T, addr string) lockkeeper.Conn{
	"go-redis": func(t *testing.T, addr string) lockkeeper.Conn {
		return goredisconn.New(fillGoRedis(t, &redis.Options{Addr: addr}))
	},
	"go-redis, FIFO without idle timeout": func(t *testing.T, addr string) lockkeeper.Conn {
		return goredisconn.New(fillGoRedis(t, &redis.Options{Addr: addr, PoolFIFO: true, ConnMaxIdleTime: -1}))
	},
	"go-redis, wrapped": func(t *testing.T, addr string) lockkeeper.Conn {
		return goredisconn.New(struct{ *redis.Client }{fillGoRedis(t, &redis.Options{Addr: addr})})
	},
	"redigo": func(t *testing.T, addr string) lockkeeper.Conn {
		pool := &redigo.Pool{MaxIdle: poolSize, Dial: func() (redigo.Conn, error) { return redigo.Dial("tcp", addr) }}
		t.Cleanup(func() { _ = pool.Close() })
		for range poolSize {
			conn := pool.Get()
			defer conn.Close()
			_, err := conn.Do("CLIENT", "SETNAME", poolName)
			require.NoError(t, err)
		}
		return redigoconn.New(pool)
	},
	"rueidis": func(t *testing.T, addr string) lockkeeper.Conn {
		return rueidisconn.New(fillRueidis(t, addr, poolSize))
	},
}

func fillGoRedis(t *testing.T, o *redis.Options) *redis.Client {
	o.PoolSize = poolSize
	rdb := redis.NewClient(o)
	t.Cleanup(func() { _ = rdb.Close() })
	for range poolSize {
		conn := rdb.Conn()
		defer conn.Close()
		require.NoError(t, conn.Do(t.Context(), "CLIENT", "SETNAME", poolName).Err())
	}
	require.Equal(t, rdb.PoolStats().TotalConns, poolSize)
	return rdb
}

func fillRueidis(t *testing.T, addr string, size int) rueidis.Client {
	client, err := rueidis.NewClient(rueidis.ClientOption{
		InitAddress: []string{addr}, ForceSingleClient: true, DisableCache: true,
		RingScaleEachConn: 4, ReadBufferEachConn: 4096, WriteBufferEachConn: 4096, // saves memory
	})
	require.NoError(t, err)
	t.Cleanup(client.Close)
	for range size {
		conn, release := client.Dedicate()
		defer release()
		require.NoError(t, conn.Do(t.Context(), conn.B().ClientSetname().ConnectionName(poolName).Build()).Error())
	}
	return client
}

// An endpoint is an address in front of a primary. A switchover leaves its open connections with the old one.
type endpoint struct {
	*redistest.Proxy
	old, next *redistest.Server
}

func startEndpoint(t *testing.T) endpoint {
	old := redistest.Start(t)
	return endpoint{Proxy: redistest.NewProxy(t, old.Addr()), old: old, next: redistest.Start(t)}
}

// demote makes the old server a replica that never syncs.
func (e endpoint) demote(t *testing.T) {
	e.old.Do(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.StartKilled(t).Port()))
}

func (e endpoint) switchOver(t *testing.T) {
	e.Redirect(e.next.Addr())
	e.demote(t)
}

// wordings are the ways in which an old primary refuses a write.
var wordings = map[string]func(t *testing.T, e endpoint){
	"READONLY":     func(*testing.T, endpoint) {},
	"ERR READONLY": func(_ *testing.T, e endpoint) { e.Reword("READONLY", "ERR READONLY") },
	"REDIRECT":     func(_ *testing.T, e endpoint) { e.Reword("READONLY", "REDIRECT") },
	"LOADING":      func(_ *testing.T, e endpoint) { e.Reword("READONLY", "LOADING") },
	"MASTERDOWN":   func(t *testing.T, e endpoint) { e.old.Do(t, "CONFIG", "SET", "replica-serve-stale-data", "no") },
}

const writeScript = "return redis.call('INCR', KEYS[1])"

func write(ctx context.Context, conn lockkeeper.Conn) error {
	_, err := conn.Eval(ctx, writeScript, []string{"counter"}, nil)
	return err
}

func writeAndWait(ctx context.Context, conn lockkeeper.Conn) error {
	_, _, err := conn.(lockkeeper.ReplicaWaiter).EvalWait(ctx, writeScript, []string{"counter"}, nil, 0, time.Second)
	return err
}

// maxRefusals is far less than one per connection. It allows for a check that times out on a busy host.
const maxRefusals = 3

// countRefusals calls send until it has succeeded often enough in a row to have used every connection of a pool.
func countRefusals(t *testing.T, send func() error) (refusals int) {
	t.Helper()
	for successes := 0; successes <= poolSize && refusals <= maxRefusals; successes++ {
		if err := send(); err != nil {
			assert.True(t, script.IsNoPrimary(script.ErrorText(err)), err)
			refusals++
			successes = 0
		}
	}
	return refusals
}

// go-redis replaces only the connection that was refused, and only for READONLY: see isBadConn in
// https://github.com/redis/go-redis/blob/v9.20.0/error.go. Rueidis and redigo replace none.
func TestSwitchoverWithFullPool(t *testing.T) {
	testcost.Long(t, "a switchover for each client and wording")
	t.Parallel()
	requests := map[string]func(context.Context, lockkeeper.Conn) error{"script": write, "WAIT": writeAndWait}
	for wording, reword := range wordings {
		t.Run(wording, func(t *testing.T) {
			t.Parallel()
			e := startEndpoint(t)
			reword(t, e)
			sends := make(map[string]func() error)
			for client, open := range fullPools {
				for request, send := range requests {
					conn := open(t, e.Addr())
					require.NoError(t, send(t.Context(), conn))
					sends[client+", "+request] = func() error { return send(t.Context(), conn) }
				}
			}

			e.switchOver(t)

			for name, send := range sends {
				refusals := countRefusals(t, send)
				assert.True(t, refusals > 0 && refusals <= maxRefusals, name, "refusals:", refusals)
			}
		})
	}
}

func TestSwitchoverMovesRingShard(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t)
	e.Reword("READONLY", "ERR READONLY")
	conn := newGoRedis(t, redis.NewRing(&redis.RingOptions{Addrs: map[string]string{"only": e.Addr()}}))
	require.NoError(t, write(t.Context(), conn))

	e.switchOver(t)

	refusals := countRefusals(t, func() error { return write(t.Context(), conn) })
	assert.True(t, refusals <= maxRefusals, "refusals:", refusals)
}

// Such a client sends WAIT through another pool, which the adapter can't empty.
func TestSwitchoverMovesRueidisWithoutAutoPipelining(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t)
	conn := newRueidis(t, rueidis.ClientOption{InitAddress: []string{e.Addr()}, DisableAutoPipelining: true})
	require.NoError(t, writeAndWait(t.Context(), conn))

	e.switchOver(t)

	refusals := countRefusals(t, func() error { return writeAndWait(t.Context(), conn) })
	assert.True(t, refusals <= maxRefusals, "refusals:", refusals)
}

// The adapter can't open a connection outside the pool of a wrapped rueidis client.
func TestSwitchoverMovesWrappedRueidis(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t)
	wordings["MASTERDOWN"](t, e)
	conn := rueidisconn.New(struct{ rueidis.Client }{fillRueidis(t, e.Addr(), 1)})

	e.switchOver(t)

	redistest.WaitFor(t, "a write succeeds", func() bool { return write(t.Context(), conn) == nil })
}

// When a dedicated connection returns to its pool, rueidis sends UNSUBSCRIBE and PING. It panics if the reply is
// MASTERDOWN: see isUnsubReply in https://github.com/redis/rueidis/blob/v1.0.80/pipe.go.
func TestRueidisDoesNotPanicAfterMasterDown(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t)
	wordings["MASTERDOWN"](t, e)
	conn := rueidisconn.New(fillRueidis(t, e.Addr(), 1))
	require.NoError(t, writeAndWait(t.Context(), conn))
	e.old.Do(t, "SCRIPT", "FLUSH") // so that only WAIT fails with MASTERDOWN

	e.demote(t)

	assert.ErrorContains(t, writeAndWait(t.Context(), conn), "MASTERDOWN")
}

// A flush job reads with pipelines. On the old primary, they would fail or return outdated values.
func TestSwitchoverMovesPipelines(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t)
	read := func(conn lockkeeper.Conn) any {
		replies, err := conn.(lockkeeper.Pipeliner).Pipeline(t.Context(), []lockkeeper.Command{{Head: []string{"GET"}, Key: "server"}})
		require.NoError(t, err)
		return replies[0]
	}
	e.old.Do(t, "SET", "server", "old")
	e.next.Do(t, "SET", "server", "next")
	conns := make(map[string]lockkeeper.Conn)
	for _, client := range []string{"go-redis", "rueidis"} {
		conns[client] = fullPools[client](t, e.Addr())
		require.Equal[any](t, read(conns[client]), "old")
		for range 64 { // opens all shared connections of rueidis
			require.NoError(t, write(t.Context(), conns[client]))
		}
	}

	e.switchOver(t)

	for client, conn := range conns {
		redistest.WaitFor(t, "a write succeeds", func() bool { return write(t.Context(), conn) == nil })
		assert.Equal[any](t, read(conn), "next", client)
	}
}

func TestLastingReplicaKeepsPool(t *testing.T) {
	testcost.Long(t, "repeated checks of a replica")
	t.Parallel()
	for client, open := range fullPools {
		t.Run(client, func(t *testing.T) {
			t.Parallel()
			e := startEndpoint(t)
			conn := open(t, e.Addr())
			e.demote(t)

			for range maxRefusals {
				assert.Error(t, write(t.Context(), conn))
			}

			// Each refusal may cost its own connection, and so may a ping that times out on a busy host.
			kept := strings.Count(e.old.Do(t, "CLIENT", "LIST").(string), "name="+poolName)
			assert.True(t, kept >= poolSize/2, "connections kept:", kept)
		})
	}
}

// A failureCounter is an application's circuit breaker, as both a Limiter and a hook. It ignores error replies, and the
// timeouts of a busy host.
type failureCounter struct{ failures atomic.Int32 }

func (*failureCounter) Allow() error { return nil }

func (c *failureCounter) ReportResult(err error) {
	if err != nil && !errors.As(err, new(redis.Error)) && !os.IsTimeout(err) {
		c.failures.Add(1)
	}
}

func (*failureCounter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*failureCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (c *failureCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		c.ReportResult(err)
		return err
	}
}

func TestSwitchoverFailsNoCommandOfApplication(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t)
	e.Reword("READONLY", "ERR READONLY")
	counter := new(failureCounter)
	rdb := fillGoRedis(t, &redis.Options{Addr: e.Addr(), Limiter: counter, MaxRetries: -1, ReadTimeout: hangTimeout, PoolTimeout: hangTimeout})
	rdb.AddHook(counter)
	conn := goredisconn.New(rdb)
	inUse := rdb.Conn()
	require.NoError(t, inUse.Ping(t.Context()).Err())
	var isDone atomic.Bool
	var readers sync.WaitGroup
	for range 4 {
		readers.Go(func() {
			for !isDone.Load() {
				assert.NoError(t, rdb.Exists(t.Context(), "counter").Err())
			}
		})
	}

	e.switchOver(t)
	refusals := countRefusals(t, func() error { return write(t.Context(), conn) })
	isDone.Store(true)
	readers.Wait()

	assert.True(t, refusals <= maxRefusals, "refusals:", refusals)
	assert.NoError(t, inUse.Ping(t.Context()).Err(), "a connection that is in use must stay open")
	assert.NoError(t, inUse.Close())
	assert.NoError(t, rdb.Incr(t.Context(), "counter").Err(), "the pool must not reuse that connection")
	assert.Equal(t, counter.failures.Load(), 0)
}

func TestLeaseSurvivesSwitchoverWithFullPool(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	for wording, reword := range wordings {
		t.Run(wording, func(t *testing.T) {
			t.Parallel()
			old, next := redistest.StartReplicated(t)
			e := endpoint{Proxy: redistest.NewProxy(t, old.Addr()), old: old, next: next}
			reword(t, e)
			leases := make(map[string]*lockkeeper.Lease)
			for client, open := range fullPools {
				locks, err := lockkeeper.New(open(t, e.Addr()), lockkeeper.Config{TTL: time.Hour})
				require.NoError(t, err)
				defer locks.Close(t.Context())
				leases[client] = acquire(t, locks, client)
			}
			old.Do(t, "SET", "last write", "1")
			redistest.WaitFor(t, "the replica has all locks", func() bool { return next.Do(t, "GET", "last write") == "1" })

			next.Do(t, "REPLICAOF", "NO", "ONE")
			e.switchOver(t)

			for client, lease := range leases {
				refusals := countRefusals(t, func() error { return lease.Extend(t.Context(), time.Hour) })
				assert.True(t, refusals <= maxRefusals, client, "refusals:", refusals)
				assert.NoError(t, lease.Release(t.Context()), client)
			}
		})
	}
}
