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

// A service is one address with a server behind it, which has a replica.
type service struct {
	t         *testing.T
	old, next *redistest.Server
	addr      atomic.Value // where new connections go
	options   []redis.DialOption
}

func startService(t *testing.T) *service {
	t.Helper()
	atOnce := redistest.Args("--repl-diskless-sync-delay", "0")
	s := &service{t: t, old: redistest.Start(t, atOnce), next: redistest.Start(t, atOnce)}
	s.addr.Store(s.old.Addr())
	follow(t, s.next, s.old)
	return s
}

func follow(t *testing.T, replica, primary *redistest.Server) {
	t.Helper()
	replica.Do(t, "REPLICAOF", "127.0.0.1", fmt.Sprint(primary.Port()))
	redistest.WaitFor(t, "the replica has all data", func() bool {
		role := replica.Do(t, "ROLE").([]any)
		return role[3] == "connected"
	})
}

// promote makes the replica the server behind the address.
func (s *service) promote() {
	s.next.Do(s.t, "REPLICAOF", "NO", "ONE")
	s.addr.Store(s.next.Addr())
}

func (s *service) dial() (redis.Conn, error) {
	return redis.Dial("tcp", s.addr.Load().(string), s.options...)
}

// pool returns a pool with idle connections, like that of an application.
func (s *service) pool(idle int, lifetime time.Duration) *redis.Pool {
	pool := &redis.Pool{MaxIdle: idle, MaxConnLifetime: lifetime, Dial: s.dial}
	s.t.Cleanup(func() { _ = pool.Close() })
	var conns []redis.Conn
	for range idle {
		conns = append(conns, pool.Get())
	}
	for _, conn := range conns {
		_ = conn.Close()
	}
	return pool
}

// After one refusal, all connections of the pool are replaced.
func TestConnectionsToAReplicaAreClosed(t *testing.T) {
	t.Parallel()
	s := startService(t)
	pool := s.pool(5, 0)
	conn := New(pool)
	const write = `return redis.call('SET', KEYS[1], 1)`
	_, err := conn.Eval(t.Context(), write, []string{"key"}, nil)
	require.NoError(t, err)
	s.promote()
	follow(t, s.old, s.next)
	var reply *lockkeeper.ReplyError
	if _, err := conn.Eval(t.Context(), write, []string{"key"}, nil); !errors.As(err, &reply) {
		t.Errorf("error %v, want one that says that the server is a replica", err)
	}
	for range 2 * 5 {
		_, err := conn.Eval(t.Context(), write, []string{"key"}, nil)
		assert.NoError(t, err, "after the refusal")
	}
	if n := pool.ActiveCount(); n != 1 {
		t.Errorf("the pool has %d connections, want only the new one", n)
	}
}

func TestAnswersOfReplicas(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		"READONLY You can't write against a read only replica.": true,
		// Redis 6.2: https://github.com/redis/redis/blob/6.2/src/scripting.c, luaRedisGenericCommand
		"ERR Error running script (call to f_1): @user_script:1: -READONLY You can't write against a read only replica. ": true,
		"MASTERDOWN Link with MASTER is down and replica-serve-stale-data is set to 'no'.":                                true,
		"LOADING Redis is loading the dataset in memory":                                                                  true,
		"ERR unknown command 'READONLY'":                                                                                  false,
		"NOSCRIPT No matching script.":                                                                                    false,
	} {
		assert.Equal(t, isFromReplica(redis.Error(line)), want, line)
	}
	if isFromReplica(nil) || isFromReplica(errors.New("READONLY is not what a server says here")) {
		t.Error("an error that no server sent counts as one of a replica")
	}
}

// The old server still answers pings, but hand-offs look for the subscription at the new one.
func TestSubscriptionMoves(t *testing.T) {
	t.Parallel()
	s := startService(t)
	s.options = []redis.DialOption{redis.DialContextFunc(new(redistest.Bridge).Dial)}
	synctest.Test(t, func(t *testing.T) {
		conn := New(s.pool(2, 0))
		defer conn.pool.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := conn.Listen(ctx, "news", func() {
			synctest.Wait() // until the old server has counted the subscription
			s.promote()
			s.next.Replace(s.old)
			_, _ = conn.Eval(ctx, `return redis.call('SET', KEYS[1], 1)`, []string{"key"}, nil)
		}, func(string) {})
		assert.ErrorIs(t, err, errMoved)
		err = conn.Listen(ctx, "news", func() {
			if n := s.next.Do(t, "PUBLISH", "news", "hello"); n != int64(1) {
				t.Errorf("the new server has %v subscribers, want 1", n)
			}
		}, func(string) { cancel() })
		assert.ErrorIs(t, err, context.Canceled)
	})
}

// Some services never count a subscription. It must not move because of that.
func TestUncountedSubscriptionStays(t *testing.T) {
	t.Parallel()
	conn := New(connect(t, redistest.Target{Addr: redistest.Start(t).Addr()}))
	if conn.hasMoved(t.Context(), "news") {
		t.Error("a subscription that was never counted counts as moved")
	}
}

// The different ways to lose the server behind an address.
func TestFailoverBehindOneAddress(t *testing.T) {
	t.Parallel()
	redistest.SkipFailoverIfShort(t)
	for name, c := range map[string]struct {
		lifetime time.Duration
		lose     func(s *service)
	}{
		"killed": {0, func(s *service) { s.old.Kill(); s.promote() }},
		"silent": {0, func(s *service) { s.old.Pause(); s.promote() }},
		"demoted": {0, func(s *service) {
			s.promote()
			follow(s.t, s.old, s.next)
		}},
		"still a primary for itself": {2 * time.Second, (*service).promote},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startService(t)
			survives(t, []*redistest.Server{s.old, s.next}, func() *redis.Pool { return s.pool(8, c.lifetime) },
				func() { c.lose(s) }, func() *redistest.Server { return s.next })
		})
	}
}

// survives checks that locks survive a failover: a free lock can be taken, a lease is kept, and a
// process that waited before gets the lock. The first of the servers is the primary.
func survives(t *testing.T, servers []*redistest.Server, pool func() *redis.Pool, lose func(), primary func() *redistest.Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var locks [2]*lockkeeper.Client
	for i := range locks {
		client, err := lockkeeper.New(New(pool()), lockkeeper.Config{TTL: time.Hour})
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
	redistest.WaitFor(t, "the waiter is in the line and subscribed, and the replicas have all of it", func() bool {
		keys := servers[0].Do(t, "DBSIZE").(int64) // of the lock, its fence counter and its line
		return keys > 2 && len(servers[0].Do(t, "PUBSUB", "CHANNELS").([]any)) > 0 &&
			!slices.ContainsFunc(servers, func(s *redistest.Server) bool { return s.Do(t, "DBSIZE") != keys })
	})

	start := time.Now()
	lose()
	var free *lockkeeper.Lease
	for err = errors.New("not asked yet"); err != nil && ctx.Err() == nil; time.Sleep(20 * time.Millisecond) {
		free, err = locks[1].Mutex("free").Try(ctx)
	}
	require.NoError(t, err, "no lock after the failover")
	t.Logf("a free lock after %s", time.Since(start).Round(time.Millisecond))
	if err := free.Release(ctx); err != nil && !errors.Is(err, lockkeeper.ErrLost) { // the old primary may have granted it
		t.Error(err)
	}
	next := primary()
	redistest.WaitFor(t, "the waiter is subscribed at the new server", func() bool {
		channels, _ := next.Try("PUBSUB", "CHANNELS").([]any)
		return len(channels) > 0
	})
	t.Logf("a subscription after %s", time.Since(start).Round(time.Millisecond))
	redistest.WaitFor(t, "the lease is renewed at the new server", func() bool {
		attempt, cancel := context.WithTimeout(ctx, time.Second) // an old connection may be silent
		defer cancel()
		_ = held.Extend(attempt, 2*time.Hour)
		left, _ := next.Try("PTTL", lockkeeper.DefaultPrefix+"held").(int64) // Sentinel sometimes breaks connections
		return left > time.Hour.Milliseconds()
	})
	released := time.Now()
	assert.NoError(t, held.Release(ctx))
	assert.NoError(t, <-waited)
	t.Logf("a hand-off in %s", time.Since(released).Round(10*time.Microsecond))
}
