package goredisconn

import (
	"context"
	"fmt"
	"net"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/logging"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
)

func TestMain(m *testing.M) {
	logging.Disable() // it logs every server that was killed on purpose
	m.Run()
}

// options returns options with timeouts that never expire.
func options(to redistest.Target) *redis.Options {
	return &redis.Options{
		Addr: to.Addr, Username: to.User, Password: to.Password, DB: to.DB, TLSConfig: to.TLS,
		DialTimeout: time.Hour, ReadTimeout: time.Hour, PoolTimeout: time.Hour,
	}
}

func connect(t testing.TB, opts *redis.Options) *redis.Client {
	t.Helper()
	rdb := redis.NewClient(opts)
	t.Cleanup(func() { assert.NoError(t, rdb.Close()) })
	return rdb
}

// newUnpinged returns a Conn whose subscriptions never end because a ping is late.
func newUnpinged(rdb redis.UniversalClient) *Conn {
	conn := New(rdb)
	conn.ping = time.Hour
	return conn
}

func open(t *testing.T, to redistest.Target) lockkeeper.Conn {
	return newUnpinged(connect(t, options(to)))
}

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

// The options select different ways of enforcing a call's deadline.
func TestSuite(t *testing.T) {
	t.Parallel()
	for name, adjust := range map[string]func(*redis.Options){
		"default":             func(*redis.Options) {},
		"RESP2":               func(o *redis.Options) { o.Protocol = 2 },
		"context timeouts on": func(o *redis.Options) { o.ContextTimeoutEnabled = true },
		"deadlines forbidden": func(o *redis.Options) { o.ReadTimeout, o.WriteTimeout = -2, -2 },
		"no timeouts":         func(o *redis.Options) { o.ReadTimeout, o.WriteTimeout = -1, -1 },
		"a pool of one":       func(o *redis.Options) { o.PoolSize = 1 },
		"many explicit retries": func(o *redis.Options) {
			o.MaxRetries = 100
			o.MinRetryBackoff, o.MaxRetryBackoff = -1, -1
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name != "default" {
				testcost.Long(t, "the other options")
			}
			redistest.Suite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
				opts := options(to)
				adjust(opts)
				return newUnpinged(connect(t, opts))
			})
		})
	}
}

// An embeddingClient stands for an application's own client type.
type embeddingClient struct{ redis.UniversalClient }

func TestSuiteWrappedClient(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other clients")
	redistest.Suite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
		return newUnpinged(embeddingClient{connect(t, options(to))})
	})
}

func TestSuiteRing(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other clients")
	redistest.Suite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
		ring := redis.NewRing(&redis.RingOptions{
			Addrs:    map[string]string{"one": to.Addr},
			Username: to.User, Password: to.Password, DB: to.DB, TLSConfig: to.TLS,
			DialTimeout: time.Hour, ReadTimeout: time.Hour,
		})
		t.Cleanup(func() { _ = ring.Close() })
		return newUnpinged(ring)
	})
}

// A recorder is a hook that records the calls.
type recorder struct {
	mu       sync.Mutex
	commands [][]any
	dials    int
}

func (r *recorder) DialHook(next redis.DialHook) redis.DialHook {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		r.mu.Lock()
		r.dials++
		r.mu.Unlock()
		return next(ctx, network, addr)
	}
}

func (r *recorder) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		r.mu.Lock()
		r.commands = append(r.commands, slices.Clone(cmd.Args()))
		r.mu.Unlock()
		return next(ctx, cmd)
	}
}

func (r *recorder) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// Only some versions of go-redis keep hooks in WithTimeout.
func TestHookSeesEachRequestOnce(t *testing.T) {
	t.Parallel()
	var seen recorder
	addr := redistest.Start(t).Addr()
	rdb := connect(t, &redis.Options{Addr: addr, ReadTimeout: time.Hour, Protocol: 2, DisableIdentity: true})
	rdb.AddHook(&seen)
	conn := New(rdb)

	_, err := conn.Eval(t.Context(), `return 1`, []string{"key"}, []string{"a token"})
	require.NoError(t, err)
	require.NoError(t, rdb.Set(t.Context(), "other", 1, 0).Err())

	var names []any
	for _, args := range seen.commands {
		if args[0] == "eval" {
			assert.Equal(t, args[3], "key")
			assert.NotEqual(t, args[4], "a token", "hooks must not see a script's arguments")
		}
		if args[0] != "hello" { // only some versions show the handshake to hooks
			names = append(names, args[0])
		}
	}
	assert.SliceEqual(t, names, []any{"eval", "set"})
	assert.Equal(t, seen.dials, 1, "the Conn must share the client's pool")
}

func TestNewDoesNotAffectOtherUsersOfTheClient(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	bridge := new(redistest.Bridge)
	synctest.Test(t, func(t *testing.T) {
		const readTimeout = 300 * time.Millisecond
		rdb := connect(t, &redis.Options{Addr: server.Addr(), ReadTimeout: readTimeout, MaxRetries: -1, Dialer: bridge.Dial})
		before := *rdb.Options()

		conn := New(rdb)

		after := *rdb.Options()
		assert.Equal(t, after.ContextTimeoutEnabled, before.ContextTimeoutEnabled)
		assert.Equal(t, after.MaxRetries, before.MaxRetries)
		assert.Equal(t, after.ReadTimeout, before.ReadTimeout)
		assert.Equal(t, after.WriteTimeout, before.WriteTimeout)

		// The Conn respects a deadline.
		bridge.DropTraffic(server.Addr())
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		_, err := conn.Eval(ctx, `return 1`, nil, nil)
		assert.ErrorIs(t, err, context.DeadlineExceeded)

		// The client still ignores it, and waits for its read timeout.
		ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		start := time.Now()
		assert.Error(t, rdb.Ping(ctx).Err())
		assert.GreaterOrEqual(t, time.Since(start), 200*time.Millisecond)

		// The read timeout also applies to the Conn.
		start = time.Now()
		_, err = conn.Eval(t.Context(), `return 1`, nil, nil)
		assert.Error(t, err)
		assert.NotErrorIs(t, err, context.DeadlineExceeded)
		assert.Equal(t, time.Since(start), readTimeout)
	})
}

func TestShortDeadlinesDoNotBreakSharedPool(t *testing.T) {
	t.Parallel()
	rdb := connect(t, &redis.Options{Addr: redistest.Start(t).Addr(), PoolSize: 2, ReadTimeout: time.Hour})
	conn := New(rdb)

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
				assert.NoError(t, rdb.Ping(t.Context()).Err())
			}
		})
	}
	wg.Wait()
}

func TestTiming(t *testing.T) {
	t.Parallel()
	for name, protocol := range map[string]int{"RESP2": 2, "RESP3": 3} {
		t.Run(name, func(t *testing.T) {
			redistest.TimingSuite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
				return New(connect(t, &redis.Options{Addr: to.Addr, Protocol: protocol, Dialer: to.Bridge.Dial}))
			})
		})
	}
}

func TestRESP3RepliesAreConvertedToRESP2(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	replies := map[string]any{
		`redis.setresp(3); return true`:                      int64(1),
		`redis.setresp(3); return {double = 0.5}`:            "0.5",
		`redis.setresp(3); return {map = {field = 'value'}}`: []any{"field", "value"},
		`redis.setresp(3); return {set = {member = true}}`:   []any{"member"},
	}
	if !redistest.IsRedis6(t) { // its scripts can't return any other RESP3 type
		replies[`redis.setresp(3); return {big_number = '12345678901'}`] = "12345678901"
	}

	for _, protocol := range []int{2, 3} {
		conn := New(connect(t, &redis.Options{Addr: server.Addr(), ReadTimeout: time.Hour, Protocol: protocol}))
		for script, want := range replies {
			t.Run(fmt.Sprintf("RESP%d %s", protocol, script), func(t *testing.T) {
				got, err := conn.Eval(t.Context(), script, nil, nil)

				assert.NoError(t, err)
				if !reflect.DeepEqual(got, want) {
					t.Errorf("got %#v, want %#v", got, want)
				}
			})
		}
	}
}

// go-redis limits a dial with a context of its own.
func TestDialTimeoutIsNotReportedAsCallersDeadline(t *testing.T) {
	t.Parallel()
	var hangs atomic.Bool
	conn := New(connect(t, &redis.Options{
		Dialer: func(ctx context.Context, _, _ string) (net.Conn, error) {
			if hangs.Load() {
				<-t.Context().Done()
			}
			<-ctx.Done()
			return nil, ctx.Err()
		},
		DialTimeout:   20 * time.Millisecond,
		DialerRetries: 1,
	}))

	_, err := conn.Eval(t.Context(), `return 1`, nil, nil)
	assert.Error(t, err)
	assert.NotErrorIs(t, err, context.DeadlineExceeded)

	hangs.Store(true) // so that the dial timeout can't race with the caller's deadline
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	_, err = conn.Eval(ctx, `return 1`, nil, nil)
	assert.ErrorIs(t, err, context.DeadlineExceeded, "Eval with a deadline")
}

func TestClusterClientWorksAndRespectsDeadlines(t *testing.T) {
	t.Parallel()
	server := redistest.StartCluster(t, 1, 0)[0]
	rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: []string{server.Addr()}, ReadTimeout: time.Hour})
	t.Cleanup(func() { _ = rdb.Close() })
	conn := newUnpinged(rdb)

	_, err := conn.Eval(t.Context(), `return redis.call('SET', KEYS[1], ARGV[1])`, []string{"key"}, []string{"1"})
	require.NoError(t, err)

	var keys []string
	for key, err := range conn.Scan(t.Context(), "*") {
		require.NoError(t, err)
		keys = append(keys, key)
	}
	assert.SliceEqual(t, keys, []string{"key"})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	assert.ErrorIs(t, conn.Listen(ctx, "news", cancel, func(string) {}), context.Canceled)

	server.Pause()
	defer server.Resume()
	ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	_, err = conn.Eval(ctx, `return 1`, []string{"key"}, nil)
	assert.ErrorIs(t, err, context.DeadlineExceeded, "Eval on a paused server")
}
