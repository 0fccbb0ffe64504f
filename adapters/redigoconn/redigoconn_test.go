package redigoconn

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

func options(to redistest.Target) []redis.DialOption {
	opts := []redis.DialOption{
		redis.DialUsername(to.User), redis.DialPassword(to.Password), redis.DialDatabase(to.DB),
		redis.DialUseTLS(to.TLS != nil), redis.DialTLSConfig(to.TLS),
	}
	if to.Bridge != nil {
		opts = append(opts, redis.DialContextFunc(to.Bridge.Dial))
	}
	return opts
}

// connect returns a pool whose Dial ignores the context, as in most programs.
func connect(t testing.TB, to redistest.Target) *redis.Pool {
	t.Helper()
	pool := &redis.Pool{
		MaxIdle: 16,
		Dial:    func() (redis.Conn, error) { return redis.Dial("tcp", to.Addr, options(to)...) },
	}
	t.Cleanup(func() {
		if pool.Wait {
			return // redigo's Close would race with a GetContext that the test has just canceled
		}
		assert.NoError(t, pool.Close())
	})
	return pool
}

// newUnpinged returns a Conn whose subscriptions never end because a ping is late.
func newUnpinged(pool *redis.Pool) *Conn {
	conn := New(pool)
	conn.ping = time.Hour
	return conn
}

func open(t *testing.T, to redistest.Target) lockkeeper.Conn { return newUnpinged(connect(t, to)) }

// TestConformance runs the suite that every adapter has to pass, including those of other projects.
func TestConformance(t *testing.T) {
	t.Parallel()
	lockkeepertest.Conformance(t, func(t *testing.T) lockkeepertest.Fixture {
		return lockkeepertest.Fixture(redistest.StartFixture(t, open))
	})
}

func TestReplicas(t *testing.T) {
	t.Parallel()
	redistest.ReplicaSuite(t, open)
}

// hideDoContext wraps a pool's connections as many tracing libraries do.
func hideDoContext(pool *redis.Pool) {
	dial := pool.Dial
	pool.Dial = func() (redis.Conn, error) {
		conn, err := dial()
		if err != nil {
			return nil, err
		}
		return struct{ redis.ConnWithTimeout }{conn.(redis.ConnWithTimeout)}, nil
	}
}

func TestWrapperWithoutDoContextAcquiresLock(t *testing.T) {
	t.Parallel()
	pool := connect(t, redistest.Target{Addr: redistest.Start(t).Addr()})
	hideDoContext(pool)
	locks, err := lockkeeper.New(newUnpinged(pool), lockkeeper.Config{})
	require.NoError(t, err)
	defer locks.Close(t.Context())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()

	_, err = locks.Mutex("report").Acquire(ctx)

	assert.NoError(t, err)
}

// The same suite checks the different ways to set up a pool.
func TestSuite(t *testing.T) {
	t.Parallel()
	for name, adjust := range map[string]func(*redis.Pool, redistest.Target){
		"default": func(*redis.Pool, redistest.Target) {},
		"DialContext, nothing idle": func(p *redis.Pool, to redistest.Target) {
			p.MaxIdle = 0
			p.DialContext = func(ctx context.Context) (redis.Conn, error) {
				return redis.DialContext(ctx, "tcp", to.Addr, options(to)...)
			}
		},
		"a wrapper without DoContext": func(p *redis.Pool, _ redistest.Target) { hideDoContext(p) },
		"a pool of one, with a test": func(p *redis.Pool, _ redistest.Target) {
			p.MaxActive, p.Wait = 1, true
			p.TestOnBorrow = func(conn redis.Conn, lastUsed time.Time) error {
				if time.Since(lastUsed) < time.Minute {
					return nil
				}
				_, err := conn.Do("PING")
				return err
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name != "default" {
				testcost.Long(t, "the other options")
			}
			redistest.Suite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
				pool := connect(t, to)
				adjust(pool, to)
				return newUnpinged(pool)
			})
		})
	}
}

func TestShortDeadlinesDoNotBreakSharedPool(t *testing.T) {
	t.Parallel()
	pool := connect(t, redistest.Target{Addr: redistest.Start(t).Addr()})
	pool.MaxActive, pool.Wait = 2, true
	conn := New(pool)

	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 200 {
				ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
				_, _ = conn.Eval(ctx, `return 1`, nil, nil)
				cancel()
			}
		})
		wg.Go(func() {
			for range 200 {
				c := pool.Get()
				_, err := c.Do("PING")
				assert.NoError(t, err)
				_ = c.Close()
			}
		})
	}
	wg.Wait()

	redistest.WaitFor(t, "all connections are idle", func() bool { return pool.ActiveCount() == pool.IdleCount() })
}

func TestAbandonedDialReturnsItsConnectionToThePool(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		dial := make(chan struct{})
		pool := &redis.Pool{MaxIdle: 1, Dial: func() (redis.Conn, error) {
			<-dial
			return redis.Dial("tcp", server.Addr(), redis.DialContextFunc(new(redistest.Bridge).Dial))
		}}
		defer pool.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()

		_, err := New(pool).Eval(ctx, `return 1`, nil, nil)
		assert.ErrorIs(t, err, context.DeadlineExceeded)

		close(dial)
		redistest.WaitFor(t, "the pool has the connection", func() bool { return pool.IdleCount() == 1 })
	})
}

// The request overflows the socket buffer, and redigo has no write timeout by default.
func TestLargeRequestRespectsDeadline(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	conn := New(connect(t, redistest.Target{Addr: server.Addr()}))
	_, err := conn.Eval(t.Context(), `return 1`, nil, nil)
	require.NoError(t, err)
	large := string(make([]byte, 64<<20))
	server.Pause()
	defer server.Resume()
	ctx, cancel := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer cancel()

	_, err = conn.Eval(ctx, `return 1`, nil, []string{large})

	assert.ErrorIs(t, err, context.DeadlineExceeded)
}

func TestTiming(t *testing.T) {
	t.Parallel()
	redistest.TimingSuite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn { return New(connect(t, to)) })
}

// The permissions in docs/operations/redis-acl.md don't include PING. An error reply also proves that Redis responds.
func TestListenWorksWithoutPingPermission(t *testing.T) {
	t.Parallel()
	user := redistest.Args("--user", "locks", "on", ">pw", "~*", "&*", "-@all", "+subscribe", "+pubsub|numsub")
	server := redistest.Start(t, user)
	synctest.Test(t, func(t *testing.T) {
		target := redistest.Target{Addr: server.Addr(), User: "locks", Password: "pw", Bridge: new(redistest.Bridge)}
		conn := New(connect(t, target))
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		late := time.AfterFunc(time.Hour, func() { server.Do(t, "PUBLISH", "news", "late") })
		defer late.Stop()

		err := conn.Listen(ctx, "news", func() { late.Reset(2*conn.ping + time.Second) }, func(string) { cancel() })

		assert.ErrorIs(t, err, context.Canceled)
	})
}

func TestDialTimeoutIsNotReportedAsCallersDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		pool := &redis.Pool{DialContext: func(ctx context.Context) (redis.Conn, error) {
			ctx, cancel := context.WithTimeout(ctx, 20*time.Millisecond)
			defer cancel()
			<-ctx.Done()
			return nil, ctx.Err()
		}}

		_, err := New(pool).Eval(t.Context(), `return 1`, nil, nil)
		assert.Error(t, err)
		assert.NotErrorIs(t, err, context.DeadlineExceeded)

		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
		defer cancel()
		_, err = New(pool).Eval(ctx, `return 1`, nil, nil)
		assert.ErrorIs(t, err, context.DeadlineExceeded, "Eval with a deadline")
		time.Sleep(time.Second) // the abandoned dial has to end inside the bubble
	})
}

func TestErrorExplainsWhyPoolIsUnusable(t *testing.T) {
	t.Parallel()
	closed := connect(t, redistest.Target{Addr: net.JoinHostPort("127.0.0.1", "1")})
	require.NoError(t, closed.Close())

	_, err := New(closed).Eval(t.Context(), `return 1`, nil, nil)
	assert.ErrorContains(t, err, "closed pool")

	_, err = New(&redis.Pool{}).Eval(t.Context(), `return 1`, nil, nil)
	assert.ErrorContains(t, err, "must pass Dial")
	assert.ErrorContains(t, New(&redis.Pool{}).Listen(t.Context(), "news", nil, nil), "neither DialContext nor Dial")
}
