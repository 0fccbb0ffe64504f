package redigoconn

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// An endpoint is a stable address in front of a primary that has one replica.
type endpoint struct {
	t         *testing.T
	old, next *redistest.Server
	addr      atomic.Value // where new connections go
	options   []redis.DialOption
}

func startEndpoint(t *testing.T) *endpoint {
	t.Helper()
	noSyncDelay := redistest.Args("--repl-diskless-sync-delay", "0")
	e := &endpoint{t: t, old: redistest.Start(t, noSyncDelay), next: redistest.Start(t, noSyncDelay)}
	e.addr.Store(e.old.Addr())
	replicate(t, e.next, e.old)
	return e
}

func replicate(t *testing.T, replica, primary *redistest.Server) {
	t.Helper()
	replica.Do(t, "REPLICAOF", "127.0.0.1", fmt.Sprint(primary.Port()))
	redistest.WaitFor(t, "the replica has all data", func() bool {
		role := replica.Do(t, "ROLE").([]any)
		return role[3] == "connected"
	})
}

// promote makes the replica the server behind the address.
func (e *endpoint) promote() {
	e.next.Do(e.t, "REPLICAOF", "NO", "ONE")
	e.addr.Store(e.next.Addr())
}

func (e *endpoint) dial() (redis.Conn, error) {
	return redis.Dial("tcp", e.addr.Load().(string), e.options...)
}

const unlimitedLifetime = 0

// pool returns a pool with idle connections, like that of an application.
func (e *endpoint) pool(idle int, lifetime time.Duration) *redis.Pool {
	pool := &redis.Pool{MaxIdle: idle, MaxConnLifetime: lifetime, Dial: e.dial}
	e.t.Cleanup(func() { _ = pool.Close() })
	var conns []redis.Conn
	for range idle {
		conns = append(conns, pool.Get())
	}
	for _, conn := range conns {
		_ = conn.Close()
	}
	return pool
}

func TestOneReadOnlyErrorReplacesAllPooledConnections(t *testing.T) {
	t.Parallel()
	const idleConns = 5
	const write = `return redis.call('SET', KEYS[1], 1)`
	e := startEndpoint(t)
	pool := e.pool(idleConns, unlimitedLifetime)
	conn := New(pool)
	_, err := conn.Eval(t.Context(), write, []string{"key"}, nil)
	require.NoError(t, err)

	e.promote()
	replicate(t, e.old, e.next)
	_, err = conn.Eval(t.Context(), write, []string{"key"}, nil)
	var reply *lockkeeper.ReplyError
	assert.True(t, errors.As(err, &reply), "the demoted server must reject the write", err)

	for range 2 * idleConns {
		_, err := conn.Eval(t.Context(), write, []string{"key"}, nil)
		assert.NoError(t, err)
	}
	assert.Equal(t, pool.ActiveCount(), 1, "only the new connection may remain")
}

func TestIsFromReplica(t *testing.T) {
	t.Parallel()
	const readOnly = "READONLY You can't write against a read only replica."
	for _, err := range []redis.Error{
		readOnly,
		// Redis 6.2: https://github.com/redis/redis/blob/6.2/src/scripting.c, luaRedisGenericCommand
		"ERR Error running script (call to f_1): @user_script:1: -" + readOnly + " ",
		"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.",
		"LOADING Redis is loading the dataset in memory",
	} {
		assert.True(t, isFromReplica(err), err)
	}

	for _, err := range []error{
		redis.Error("ERR unknown command 'READONLY'"),
		redis.Error("NOSCRIPT No matching script."),
		errors.New("READONLY is not what a server says here"),
		nil,
	} {
		assert.False(t, isFromReplica(err), err)
	}
}

// The old primary still responds to pings, but handoffs check for the subscription on the new one.
func TestSubscriptionMovesToNewPrimary(t *testing.T) {
	t.Parallel()
	e := startEndpoint(t)
	e.options = []redis.DialOption{redis.DialContextFunc(new(redistest.Bridge).Dial)}
	synctest.Test(t, func(t *testing.T) {
		conn := New(e.pool(2, unlimitedLifetime))
		defer conn.pool.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		err := conn.Listen(ctx, "news", func() {
			synctest.Wait() // until the old server has counted the subscription
			e.promote()
			e.next.Replace(e.old)
			_, _ = conn.Eval(ctx, `return redis.call('SET', KEYS[1], 1)`, []string{"key"}, nil)
		}, func(string) {})
		assert.ErrorIs(t, err, errMoved)

		err = conn.Listen(ctx, "news", func() {
			assert.Equal[any](t, e.next.Do(t, "PUBLISH", "news", "hello"), int64(1), "subscribers on the new primary")
		}, func(string) { cancel() })
		assert.ErrorIs(t, err, context.Canceled)
	})
}

// Some managed services always report zero subscribers.
func TestUncountedSubscriptionStays(t *testing.T) {
	t.Parallel()
	conn := New(connect(t, redistest.Target{Addr: redistest.Start(t).Addr()}))

	assert.False(t, conn.hasMoved(t.Context(), "news"), "a subscription that was never counted must not move")
}

func TestFailoverBehindOneAddress(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	for name, tt := range map[string]struct {
		connLifetime time.Duration
		fail         func(e *endpoint)
	}{
		"killed":       {fail: func(e *endpoint) { e.old.Kill(); e.promote() }},
		"unresponsive": {fail: func(e *endpoint) { e.old.Pause(); e.promote() }},
		"demoted": {fail: func(e *endpoint) {
			e.promote()
			replicate(e.t, e.old, e.next)
		}},
		"split brain": {connLifetime: 2 * time.Second, fail: (*endpoint).promote},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := startEndpoint(t)
			assertRecovery(t, failover{
				servers:    []*redistest.Server{e.old, e.next},
				newPool:    func() *redis.Pool { return e.pool(8, tt.connLifetime) },
				fail:       func() { tt.fail(e) },
				newPrimary: func() *redistest.Server { return e.next },
			})
		})
	}
}

// A failover describes a deployment, and how it loses its primary.
type failover struct {
	servers    []*redistest.Server // the primary comes first
	newPool    func() *redis.Pool
	fail       func()
	newPrimary func() *redistest.Server
}

// assertRecovery checks that after a failover, a free lock can be acquired, a lease is kept, and a client that
// was already waiting receives its lock.
func assertRecovery(t *testing.T, f failover) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var locks [2]*lockkeeper.Client
	for i := range locks {
		client, err := lockkeeper.New(New(f.newPool()), lockkeeper.Config{TTL: time.Hour})
		require.NoError(t, err)
		defer func() { _ = client.Close(ctx) }()
		locks[i] = client
	}

	held, err := locks[0].Mutex("held").Acquire(ctx)
	require.NoError(t, err)
	waited := make(chan error, 1)
	go func() {
		_, err := locks[1].Mutex("held").Acquire(ctx)
		waited <- err
	}()
	redistest.WaitFor(t, "the waiter is queued and subscribed, and the replicas have all keys", func() bool {
		keys := f.servers[0].Do(t, "DBSIZE").(int64) // the lock, its fence counter and its wait queue
		return keys > 2 && len(f.servers[0].Do(t, "PUBSUB", "CHANNELS").([]any)) > 0 &&
			!slices.ContainsFunc(f.servers, func(s *redistest.Server) bool { return s.Do(t, "DBSIZE") != keys })
	})

	start := time.Now()
	f.fail()

	var free *lockkeeper.Lease
	for err = errors.New("not asked yet"); err != nil && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		free, err = locks[1].Mutex("free").Try(ctx)
	}
	require.NoError(t, err, "no lock after the failover")
	t.Logf("a free lock after %s", time.Since(start).Round(time.Millisecond))
	if err := free.Release(ctx); err != nil {
		assert.ErrorIs(t, err, lockkeeper.ErrLost) // the old primary may have granted it
	}

	next := f.newPrimary()
	redistest.WaitFor(t, "the waiter is subscribed at the new server", func() bool {
		channels, _ := next.Try("PUBSUB", "CHANNELS").([]any)
		return len(channels) > 0
	})
	t.Logf("a subscription after %s", time.Since(start).Round(time.Millisecond))

	redistest.WaitFor(t, "the lease is renewed at the new server", func() bool {
		attempt, cancel := context.WithTimeout(ctx, time.Second) // an old connection may be unresponsive
		defer cancel()
		_ = held.Extend(attempt, 2*time.Hour)
		left, _ := next.Try("PTTL", lockkeeper.DefaultPrefix+"held").(int64) // Sentinel sometimes breaks connections
		return left > time.Hour.Milliseconds()
	})

	released := time.Now()
	assert.NoError(t, held.Release(ctx))
	assert.NoError(t, <-waited)
	t.Logf("a handoff in %s", time.Since(released).Round(10*time.Microsecond))
}
