package adapters_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	redigo "github.com/gomodule/redigo/redis"
	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A link leads from a bubble to real servers.
type link struct {
	redistest.Bridge
	delay      atomic.Int64 // of each request, and of connecting
	made, dead atomic.Int32 // connections; the first ones lose all requests
	oneDead    atomic.Int32 // the number of a further connection that does
	resets     atomic.Bool  // dead connections answer a request with a reset
	refuses    atomic.Bool  // new connections
}

type linkConn struct {
	net.Conn
	link   *link
	number int32
}

func (k *link) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if k.refuses.Load() {
		return nil, io.EOF
	}
	select {
	case <-time.After(time.Duration(k.delay.Load())):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	conn, err := k.Dial(ctx, network, addr)
	return linkConn{conn, k, k.made.Add(1)}, err
}

func (c linkConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Time{}); err != nil {
		return 0, err // it is closed
	}
	switch delay, late := time.Duration(c.link.delay.Load()), slices.Clone(b); {
	case c.number <= c.link.dead.Load() && c.link.resets.Load():
		return 0, &net.OpError{Op: "write", Err: syscall.ECONNRESET}
	case c.number <= c.link.dead.Load(), c.number == c.link.oneDead.Load():
	case delay == 0:
		return c.Conn.Write(b)
	default:
		time.AfterFunc(delay, func() { _, _ = c.Conn.Write(late) })
	}
	return len(b), nil
}

var overLink = map[string]func(t *testing.T, k *link, addr string) lockkeeper.Conn{
	"go-redis": func(t *testing.T, k *link, addr string) lockkeeper.Conn {
		return goRedis(t, redis.NewClient(&redis.Options{Addr: addr, Dialer: redistest.GoRedisDialer(t, redis.Version(), k.dial)}))
	},
	"rueidis": func(t *testing.T, k *link, addr string) lockkeeper.Conn {
		return newRueidis(t, rueidisOver(k, addr))
	},
	"redigo": func(t *testing.T, k *link, addr string) lockkeeper.Conn {
		return redigoconn.New(newPool(t, k, addr))
	},
}

func rueidisOver(k *link, addr string) rueidis.ClientOption {
	return rueidis.ClientOption{
		InitAddress: []string{addr}, ForceSingleClient: true, DisableCache: true, PipelineMultiplex: -1,
		DialCtxFn: func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return k.dial(ctx, "tcp", addr)
		},
	}
}

func newPool(t *testing.T, k *link, addr string) *redigo.Pool {
	pool := &redigo.Pool{MaxIdle: 4, DialContext: func(ctx context.Context) (redigo.Conn, error) {
		return redigo.DialContext(ctx, "tcp", addr, redigo.DialContextFunc(k.dial))
	}}
	t.Cleanup(func() { _ = pool.Close() })
	return pool
}

// An inBubble tells its client to use no other clock than that of the bubble.
type inBubble struct{ lockkeeper.Conn }

func (inBubble) InProcess() bool { return true }

// Listen does not subscribe: go-redis connects under a mutex, and waiting for that would stop the bubble's clock.
func (inBubble) Listen(ctx context.Context, _ string, _ func(), _ func(string)) error {
	<-ctx.Done()
	return ctx.Err()
}

// EvalSha takes the time limit out of acquire.lua, since the server's clock is not that of the bubble.
func (c inBubble) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	if len(keys) == 4 && len(args) >= 4 && len(args) <= 6 {
		args[3] = "0"
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

func runInBubble(t *testing.T, name string, test func(*testing.T, *link)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(limit) }) // goroutines of a library may outlive its Close
			test(t, new(link))
		})
	})
}

// warmClient returns a client that has taken and released a lock.
func warmClient(t *testing.T, conn lockkeeper.Conn) *lockkeeper.Client {
	return warmClientOf(t, inBubble{conn})
}

// warmClientOf is warmClient for a Conn that is made for a bubble.
func warmClientOf(t *testing.T, conn lockkeeper.Conn) *lockkeeper.Client {
	locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: time.Hour, Prefix: t.Name() + ":"})
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = locks.Close(t.Context()) // it has ended, so Close takes a second at most
		time.Sleep(limit)            // for the last requests
	})
	require.NoError(t, acquire(t, locks, "warm").Release(t.Context()))
	return locks
}

// A free lock takes one round trip on a link that has become slow, and half a second if its connection has died.
func TestSlowOrDeadLink(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for name, open := range overLink {
		for call, take := range map[string]func(*lockkeeper.Lock, context.Context) (*lockkeeper.Lease, error){
			"Try": (*lockkeeper.Lock).Try, "Acquire": (*lockkeeper.Lock).Acquire,
		} {
			for _, delay := range []time.Duration{0, 600 * time.Millisecond, 1200 * time.Millisecond, 2400 * time.Millisecond} {
				runInBubble(t, fmt.Sprint(name, " ", call, " ", delay), func(t *testing.T, k *link) {
					locks := warmClient(t, open(t, k, addr))
					if k.delay.Store(int64(delay)); delay == 0 {
						k.dead.Store(k.made.Load())
					}
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					began := time.Now()
					lease, err := take(locks.Mutex("orders"), ctx)
					took := time.Since(began)
					require.NoError(t, err)
					require.LessOrEqual(t, took, max(delay, 550*time.Millisecond))
					err = lease.Release(ctx)
					require.NoError(t, err)
					assert.LessOrEqual(t, time.Since(began), time.Second+6*delay)
				})
			}
		}
	}
}

// slowClient returns a client without a connection, on a link with this round trip.
func slowClient(t *testing.T, k *link, addr string, delay time.Duration, cfg lockkeeper.Config) *lockkeeper.Client {
	k.delay.Store(int64(delay))
	conn := goRedis(t, redis.NewClient(&redis.Options{
		Addr: addr, Dialer: redistest.GoRedisDialer(t, redis.Version(), k.dial), DialTimeout: 10 * time.Second, ReadTimeout: 10 * time.Second,
		// go-redis asks for these under a mutex, and waiting for that would stop the bubble's clock.
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}))
	cfg.TTL, cfg.Prefix = time.Hour, t.Name()+":"
	locks, err := lockkeeper.New(struct {
		inBubble
		replicaWaiter
	}{inBubble{conn}, any(conn).(replicaWaiter)}, cfg)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = locks.Close(t.Context())
		time.Sleep(limit)
	})
	return locks
}

type replicaWaiter interface {
	EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error)
}

// A new connection takes longer than any request for a lock may.
func TestSlowLinkWithoutAConnection(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for _, delay := range []time.Duration{time.Second, 2 * time.Second} {
		runInBubble(t, delay.String(), func(t *testing.T, k *link) {
			if delay > time.Second {
				redistest.SkipOnRedis6(t, "script flags, and detecting that takes two round trips within the request timeout of 3 s")
			}
			lock := slowClient(t, k, addr, delay, lockkeeper.Config{}).Mutex("orders", lockkeeper.WithMaxWait(25*time.Second))
			_, err := lock.Acquire(t.Context())
			assert.NoError(t, err)
		})
	}
}

// slowSentinel returns the setting for a Sentinel on the link that knows no replica.
func slowSentinel(k *link) *lockkeeper.Sentinel {
	return &lockkeeper.Sentinel{Name: "m", Addrs: []string{"sentinel:1"}, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, sentinel := net.Pipe()
		go func() {
			for request := make([]byte, 1024); ; {
				if _, err := sentinel.Read(request); err != nil {
					return
				}
				time.Sleep(time.Duration(k.delay.Load()))
				_, _ = sentinel.Write([]byte("*0\r\n*0\r\n*0\r\n"))
			}
		}()
		return client, nil
	}}
}

func TestSlowLinkBehindSentinel(t *testing.T) {
	addr := redistest.Start(t).Addr()
	// The first calls end before there are connections.
	for delay, mayFail := range map[time.Duration]int{600 * time.Millisecond: 4, 1100 * time.Millisecond: 6} {
		runInBubble(t, delay.String(), func(t *testing.T, k *link) {
			locks := slowClient(t, k, addr, delay, lockkeeper.Config{Sentinel: slowSentinel(k)})
			for i := range 10 {
				if _, err := locks.Mutex(fmt.Sprint(i)).Try(t.Context()); err != nil && i >= mayFail {
					t.Errorf("Try %d: %v", i, err)
				}
			}
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), delay*3/2)
			defer cancel()
			_, err := locks.Mutex("short").Try(ctx)
			require.Error(t, err)
			assert.LessOrEqual(t, time.Since(began), delay*3/2)
		})
	}
}

func TestLossNamesAUsedUpPool(t *testing.T) {
	addr := redistest.Start(t).Addr()
	wantNamed := func(t *testing.T, lease *lockkeeper.Lease, setting string) {
		time.Sleep(time.Hour)
		if err := lease.Err(); err == nil || !strings.Contains(err.Error(), setting) {
			t.Errorf("the lease has ended with %v; want a word on %s", err, setting)
		}
	}
	runInBubble(t, "go-redis", func(t *testing.T, k *link) {
		rdb := redis.NewClient(&redis.Options{Addr: addr, Dialer: redistest.GoRedisDialer(t, redis.Version(), k.dial), PoolSize: 1, PoolTimeout: time.Hour})
		lease := acquire(t, warmClient(t, goRedis(t, rdb)), "orders")
		taken := rdb.Conn()
		defer taken.Close()
		taken.Ping(t.Context())
		wantNamed(t, lease, "PoolSize")
	})
	runInBubble(t, "redigo", func(t *testing.T, k *link) {
		pool := newPool(t, k, addr)
		pool.MaxActive, pool.Wait = 1, true
		lease := acquire(t, warmClient(t, redigoconn.New(pool)), "orders")
		defer pool.Get().Close()
		wantNamed(t, lease, "MaxActive")
	})
}

// A call ends at its deadline while the application's own call connects, also soon after an answer.
func TestRueidisConnectsForAnotherCall(t *testing.T) {
	server := redistest.Start(t)
	runInBubble(t, "deadline", func(t *testing.T, k *link) {
		client, err := rueidis.NewClient(rueidisOver(k, server.Addr()))
		require.NoError(t, err)
		defer client.Close()
		conn := rueidisconn.New(client)
		_, err = conn.Eval(context.Background(), "return 1", nil, nil)
		require.NoError(t, err)
		server.Do(t, "CLIENT", "KILL", "TYPE", "normal")
		ping := func() { client.Do(t.Context(), client.B().Arbitrary("PING").Build()) }
		ping() // finds the connection closed
		k.delay.Store(int64(time.Second))
		go ping()
		time.Sleep(20 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		began := time.Now()
		_, err = conn.Eval(ctx, "return 1", nil, nil)
		assert.LessOrEqual(t, time.Since(began), 100*time.Millisecond, err)
		time.Sleep(10 * time.Second)
	})
}

// On a ring, messages of all shards arrive, and no other shard answers for one that is down.
func TestRingOfTwoServers(t *testing.T) {
	t.Parallel()
	a, b := redistest.Start(t), redistest.Start(t)
	var isDown atomic.Bool
	ring := redis.NewRing(&redis.RingOptions{
		Addrs: map[string]string{"a": a.Addr(), "b": b.Addr()}, DialTimeout: limit, ReadTimeout: limit,
		HeartbeatFrequency: time.Millisecond,
		HeartbeatFn: func(_ context.Context, shard *redis.Client) bool {
			return !isDown.Load() || shard.Options().Addr == a.Addr()
		},
	})
	conn := goRedis(t, ring)
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	heard := 0
	err := conn.Listen(ctx, "news", func() {
		a.Do(t, "PUBLISH", "news", "a")
		b.Do(t, "PUBLISH", "news", "b")
	}, func(string) {
		if heard++; heard == 2 {
			cancel()
		}
	})
	if heard != 2 {
		t.Errorf("%d of 2 messages have arrived: %v", heard, err)
	}
	keys := strings.Fields("k1 k2 k3 k4 k5 k6 {k1}:x {k2}:x {k3}:x {k4}:x")
	for _, key := range keys {
		ring.Set(t.Context(), key, "held", 0)
	}
	isDown.Store(true)
	redistest.WaitFor(t, "the ring gives a shard up", func() bool { return ring.Len() == 1 })
	for _, key := range keys {
		reply, err := conn.Eval(t.Context(), "return redis.call('GET', KEYS[1])", []string{key}, nil)
		if isOnB := b.Do(t, "EXISTS", key) == int64(1); isOnB != (err != nil) || (!isOnB && reply != "held") {
			t.Errorf("%s (on the shard that is down: %t): %v, %v", key, isOnB, reply, err)
		}
	}
}
