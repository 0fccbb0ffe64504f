package adapters_test

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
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
	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A faultyLink connects a synctest bubble to real servers, and injects network faults. It numbers connections from 1.
type faultyLink struct {
	redistest.Bridge
	delay        atomic.Int64 // of each request and each dial
	dialed       atomic.Int32 // the number of the newest connection
	deadUpTo     atomic.Int32 // connections up to this number drop all requests
	deadConn     atomic.Int32 // so does the connection with this number
	resets       atomic.Bool  // connections up to deadUpTo fail with a reset instead
	refusesDials atomic.Bool
}

// dropAll makes all connections drop their requests, including future connections.
func (l *faultyLink) dropAll() { l.deadUpTo.Store(math.MaxInt32) }

// dropOnlyExisting makes the existing connections drop their requests. New connections work.
func (l *faultyLink) dropOnlyExisting() { l.deadUpTo.Store(l.dialed.Load()) }

func (l *faultyLink) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if l.refusesDials.Load() {
		return nil, io.EOF
	}
	select {
	case <-time.After(time.Duration(l.delay.Load())):
	case <-ctx.Done():
		return nil, ctx.Err()
	}

	conn, err := l.Dial(ctx, network, addr)
	return linkConn{Conn: conn, link: l, number: l.dialed.Add(1)}, err
}

type linkConn struct {
	net.Conn
	link   *faultyLink
	number int32
}

func (c linkConn) Write(b []byte) (int, error) {
	if err := c.SetWriteDeadline(time.Time{}); err != nil {
		return 0, err // the connection is closed
	}

	switch delay := time.Duration(c.link.delay.Load()); {
	case c.number <= c.link.deadUpTo.Load() && c.link.resets.Load():
		return 0, &net.OpError{Op: "write", Err: syscall.ECONNRESET}
	case c.number <= c.link.deadUpTo.Load(), c.number == c.link.deadConn.Load(): // dropped
	case delay == 0:
		return c.Conn.Write(b)
	default:
		delayed := slices.Clone(b)
		time.AfterFunc(delay, func() { _, _ = c.Conn.Write(delayed) })
	}
	return len(b), nil
}

var clientsOverLink = map[string]func(t *testing.T, link *faultyLink, addr string) lockkeeper.Conn{
	"go-redis": func(t *testing.T, link *faultyLink, addr string) lockkeeper.Conn {
		return newGoRedis(t, redis.NewClient(&redis.Options{Addr: addr, Dialer: link.dial}))
	},
	"rueidis": func(t *testing.T, link *faultyLink, addr string) lockkeeper.Conn {
		return newRueidis(t, rueidisOptions(link, addr))
	},
	"redigo": func(t *testing.T, link *faultyLink, addr string) lockkeeper.Conn {
		return redigoconn.New(newRedigoPool(t, link, addr))
	},
}

func rueidisOptions(link *faultyLink, addr string) rueidis.ClientOption {
	return rueidis.ClientOption{
		InitAddress: []string{addr}, ForceSingleClient: true, DisableCache: true, PipelineMultiplex: -1,
		DialCtxFn: func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return link.dial(ctx, "tcp", addr)
		},
	}
}

func newRedigoPool(t *testing.T, link *faultyLink, addr string) *redigo.Pool {
	pool := &redigo.Pool{MaxIdle: 4, DialContext: func(ctx context.Context) (redigo.Conn, error) {
		return redigo.DialContext(ctx, "tcp", addr, redigo.DialContextFunc(link.dial))
	}}
	t.Cleanup(func() { _ = pool.Close() })
	return pool
}

// A bubbleConn makes its client use only the clock of the synctest bubble.
type bubbleConn struct{ lockkeeper.Conn }

func (bubbleConn) InProcess() bool { return true }

// Listen does not subscribe: go-redis connects under a mutex, and waiting for that would stop the bubble's clock.
func (bubbleConn) Listen(ctx context.Context, _ string, _ func(), _ func(string)) error {
	<-ctx.Done()
	return ctx.Err()
}

// EvalSha removes the deadline from calls of acquire.lua, since the server's clock is not that of the bubble.
func (c bubbleConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	const notAfterIndex = 3
	if isAcquire := len(keys) == 4 && len(args) >= 4 && len(args) <= 6; isAcquire {
		args[notAfterIndex] = "0"
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

func runInBubble(t *testing.T, name string, test func(*testing.T, *faultyLink)) {
	t.Run(name, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			t.Cleanup(func() { time.Sleep(hangTimeout) }) // goroutines of a library may outlive its Close
			test(t, new(faultyLink))
		})
	})
}

// warmClient returns a client that has acquired and released a lock.
func warmClient(t *testing.T, conn lockkeeper.Conn) *lockkeeper.Client {
	return warmClientOf(t, bubbleConn{conn})
}

// warmClientWithBreakers is like warmClient, but lets the client see the adapter's circuit breakers.
func warmClientWithBreakers(t *testing.T, conn lockkeeper.Conn) *lockkeeper.Client {
	return warmClientOf(t, struct {
		bubbleConn
		breaker.Router
	}{bubbleConn{conn}, conn.(breaker.Router)})
}

// warmClientOf is like warmClient, for a Conn that is already wrapped in a bubbleConn.
func warmClientOf(t *testing.T, conn lockkeeper.Conn) *lockkeeper.Client {
	locks, err := lockkeeper.New(conn, lockkeeper.Config{TTL: time.Hour, Prefix: t.Name() + ":"})
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = locks.Close(t.Context()) // the context is canceled, so Close takes a second at most
		time.Sleep(hangTimeout)      // for the last requests
	})
	require.NoError(t, acquire(t, locks, "warm").Release(t.Context()))
	return locks
}

// Acquiring a free lock takes one round trip on a slow link, and half a second if the connection is dead.
func TestSlowOrDeadLinkAddsBoundedLatency(t *testing.T) {
	const deadConn = 0
	delays := []time.Duration{deadConn, 600 * time.Millisecond, 1200 * time.Millisecond, 2400 * time.Millisecond}
	addr := redistest.Start(t).Addr()

	for name, open := range clientsOverLink {
		for method, acquire := range map[string]func(*lockkeeper.Lock, context.Context) (*lockkeeper.Lease, error){
			"Try": (*lockkeeper.Lock).Try, "Acquire": (*lockkeeper.Lock).Acquire,
		} {
			for _, delay := range delays {
				runInBubble(t, fmt.Sprint(name, " ", method, " ", delay), func(t *testing.T, link *faultyLink) {
					locks := warmClient(t, open(t, link, addr))
					link.delay.Store(int64(delay))
					if delay == deadConn {
						link.dropOnlyExisting()
					}
					ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
					defer cancel()

					began := time.Now()
					lease, err := acquire(locks.Mutex("orders"), ctx)
					require.NoError(t, err)
					require.LessOrEqual(t, time.Since(began), max(delay, 550*time.Millisecond))

					require.NoError(t, lease.Release(ctx))
					assert.LessOrEqual(t, time.Since(began), time.Second+6*delay)
				})
			}
		}
	}
}

// noMaintNotifications disables a request that go-redis sends under a mutex, which would stop the bubble's clock.
func noMaintNotifications() *maintnotifications.Config {
	return &maintnotifications.Config{Mode: maintnotifications.ModeDisabled}
}

// slowClient sets the link's round-trip time, and returns a client that has not connected yet.
func slowClient(
	t *testing.T, link *faultyLink, addr string, delay time.Duration, cfg lockkeeper.Config,
) *lockkeeper.Client {
	link.delay.Store(int64(delay))
	conn := newGoRedis(t, redis.NewClient(&redis.Options{
		Addr: addr, Dialer: link.dial, DialTimeout: 10 * time.Second, ReadTimeout: 10 * time.Second,
		MaintNotificationsConfig: noMaintNotifications(),
	}))

	cfg.TTL = time.Hour
	cfg.Prefix = t.Name() + ":"
	locks, err := lockkeeper.New(struct {
		bubbleConn
		replicaWaiter
	}{bubbleConn{conn}, any(conn).(replicaWaiter)}, cfg)
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = locks.Close(t.Context())
		time.Sleep(hangTimeout)
	})
	return locks
}

type replicaWaiter interface {
	EvalWait(context.Context, string, []string, []string, int, time.Duration) (any, int, error)
}

func TestAcquireSucceedsIfConnectingOutlastsRequestTimeout(t *testing.T) {
	addr := redistest.Start(t).Addr()
	for _, delay := range []time.Duration{time.Second, 2 * time.Second} {
		runInBubble(t, delay.String(), func(t *testing.T, link *faultyLink) {
			if delay > time.Second {
				redistest.SkipOnRedis6(t, "script flags, and detecting that needs two round trips within 3 s")
			}
			locks := slowClient(t, link, addr, delay, lockkeeper.Config{})

			_, err := locks.Mutex("orders", lockkeeper.WithMaxWait(25*time.Second)).Acquire(t.Context())

			assert.NoError(t, err)
		})
	}
}

// slowSentinel configures a mock Sentinel that has the link's delay, and knows no replicas.
func slowSentinel(link *faultyLink) *lockkeeper.Sentinel {
	dial := func(context.Context, string, string) (net.Conn, error) {
		client, sentinel := net.Pipe()
		go func() {
			for request := make([]byte, 1024); ; {
				if _, err := sentinel.Read(request); err != nil {
					return
				}
				time.Sleep(time.Duration(link.delay.Load()))
				_, _ = sentinel.Write([]byte("*0\r\n*0\r\n*0\r\n"))
			}
		}()
		return client, nil
	}
	return &lockkeeper.Sentinel{Name: "m", Addrs: []string{"sentinel:1"}, Dial: dial}
}

func TestTryWorksOverSlowLinkBehindSentinel(t *testing.T) {
	addr := redistest.Start(t).Addr()
	// The first few calls may time out while the client is still connecting.
	for delay, mayFail := range map[time.Duration]int{600 * time.Millisecond: 4, 1100 * time.Millisecond: 6} {
		runInBubble(t, delay.String(), func(t *testing.T, link *faultyLink) {
			locks := slowClient(t, link, addr, delay, lockkeeper.Config{Sentinel: slowSentinel(link)})

			for i := range 10 {
				_, err := locks.Mutex(fmt.Sprint(i)).Try(t.Context())
				if i >= mayFail {
					assert.NoError(t, err, fmt.Sprint("call ", i))
				}
			}

			// A deadline that leaves no time for two round trips is still respected.
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), delay*3/2)
			defer cancel()
			_, err := locks.Mutex("short").Try(ctx)
			require.Error(t, err)
			assert.LessOrEqual(t, time.Since(began), delay*3/2)
		})
	}
}

func TestLostLeaseErrorNamesExhaustedPool(t *testing.T) {
	addr := redistest.Start(t).Addr()

	runInBubble(t, "go-redis", func(t *testing.T, link *faultyLink) {
		dial := link.dial
		rdb := redis.NewClient(&redis.Options{Addr: addr, Dialer: dial, PoolSize: 1, PoolTimeout: time.Hour})
		lease := acquire(t, warmClient(t, newGoRedis(t, rdb)), "orders")
		defer borrowConn(t, rdb).Close()

		time.Sleep(time.Hour)

		assert.ErrorContains(t, lease.Err(), "PoolSize")
	})

	runInBubble(t, "redigo", func(t *testing.T, link *faultyLink) {
		pool := newRedigoPool(t, link, addr)
		pool.MaxActive, pool.Wait = 1, true
		lease := acquire(t, warmClient(t, redigoconn.New(pool)), "orders")
		defer pool.Get().Close()

		time.Sleep(time.Hour)

		assert.ErrorContains(t, lease.Err(), "MaxActive")
	})
}

// This must also hold shortly after a reply, when the connection appears to be open.
func TestRueidisRespectsDeadlineWhileApplicationReconnects(t *testing.T) {
	server := redistest.Start(t)
	runInBubble(t, "deadline", func(t *testing.T, link *faultyLink) {
		client, err := rueidis.NewClient(rueidisOptions(link, server.Addr()))
		require.NoError(t, err)
		defer client.Close()
		conn := rueidisconn.New(client)
		_, err = conn.Eval(context.Background(), "return 1", nil, nil)
		require.NoError(t, err)

		server.Do(t, "CLIENT", "KILL", "TYPE", "normal")
		ping := func() { client.Do(t.Context(), client.B().Arbitrary("PING").Build()) }
		ping() // finds the connection closed
		link.delay.Store(int64(time.Second))
		go ping()
		time.Sleep(20 * time.Millisecond)

		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		began := time.Now()
		_, err = conn.Eval(ctx, "return 1", nil, nil)

		assert.LessOrEqual(t, time.Since(began), 100*time.Millisecond, err)
		time.Sleep(10 * time.Second) // lets the abandoned calls end
	})
}

func TestRingListensToAllShardsAndNeverReroutesKeys(t *testing.T) {
	t.Parallel()
	a, b := redistest.Start(t), redistest.Start(t)
	var isDown atomic.Bool
	ring := redis.NewRing(&redis.RingOptions{
		Addrs: map[string]string{"a": a.Addr(), "b": b.Addr()}, DialTimeout: hangTimeout, ReadTimeout: hangTimeout,
		HeartbeatFrequency: time.Millisecond,
		HeartbeatFn: func(_ context.Context, shard *redis.Client) bool {
			return !isDown.Load() || shard.Options().Addr == a.Addr()
		},
	})
	conn := newGoRedis(t, ring)
	ctx, cancel := context.WithTimeout(t.Context(), hangTimeout)
	defer cancel()

	received := 0
	err := conn.Listen(ctx, "news", func() {
		a.Do(t, "PUBLISH", "news", "a")
		b.Do(t, "PUBLISH", "news", "b")
	}, func(string) {
		if received++; received == 2 {
			cancel()
		}
	})
	assert.Equal(t, received, 2, err)

	keys := []string{"k1", "k2", "k3", "k4", "k5", "k6", "{k1}:x", "{k2}:x", "{k3}:x", "{k4}:x"}
	for _, key := range keys {
		ring.Set(t.Context(), key, "held", 0)
	}
	isDown.Store(true)
	redistest.WaitFor(t, "the ring drops shard b", func() bool { return ring.Len() == 1 })

	for _, key := range keys {
		reply, err := conn.Eval(t.Context(), "return redis.call('GET', KEYS[1])", []string{key}, nil)
		if b.Do(t, "EXISTS", key) == int64(1) {
			assert.Error(t, err, key, "its shard is down")
		} else {
			assert.NoError(t, err, key)
			assert.Equal(t, reply, "held", key)
		}
	}
}
