package goredisconn

import (
	"context"
	"errors"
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

// options returns options with timeouts that never run out.
func options(to redistest.Target) *redis.Options {
	return &redis.Options{
		Addr: to.Addr, Username: to.User, Password: to.Password, DB: to.DB, TLSConfig: to.TLS,
		DialTimeout: time.Hour, ReadTimeout: time.Hour, PoolTimeout: time.Hour,
	}
}

func connect(t testing.TB, opts *redis.Options) *redis.Client {
	t.Helper()
	rdb := redis.NewClient(opts)
	t.Cleanup(func() {
		assert.NoError(t, rdb.Close())
	})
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

// The same suite checks every way in which New makes a call end in time.
func TestSuite(t *testing.T) {
	t.Parallel()
	for name, adjust := range map[string]func(*redis.Options){
		"default":               func(*redis.Options) {},
		"RESP2":                 func(o *redis.Options) { o.Protocol = 2 },
		"context timeouts on":   func(o *redis.Options) { o.ContextTimeoutEnabled = true },
		"deadlines forbidden":   func(o *redis.Options) { o.ReadTimeout, o.WriteTimeout = -2, -2 },
		"no timeouts":           func(o *redis.Options) { o.ReadTimeout, o.WriteTimeout = -1, -1 },
		"a pool of one":         func(o *redis.Options) { o.PoolSize = 1 },
		"many explicit retries": func(o *redis.Options) { o.MaxRetries, o.MinRetryBackoff, o.MaxRetryBackoff = 100, -1, -1 },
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

// opaque is a client of a type that New doesn't know.
type opaque struct{ redis.UniversalClient }

func TestSuiteUnknownClient(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other clients")
	redistest.Suite(t, func(t *testing.T, to redistest.Target) lockkeeper.Conn {
		return newUnpinged(opaque{connect(t, options(to))})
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

// A hook sees each request once, whether or not WithTimeout keeps hooks in this version of go-redis.
func TestHooks(t *testing.T) {
	t.Parallel()
	var seen recorder
	rdb := connect(t, &redis.Options{Addr: redistest.Start(t).Addr(), ReadTimeout: time.Hour, Protocol: 2, DisableIdentity: true})
	rdb.AddHook(&seen)
	conn := New(rdb)
	_, err := conn.Eval(t.Context(), `return 1`, []string{"key"}, []string{"a token"})
	require.NoError(t, err)
	require.NoError(t, rdb.Set(t.Context(), "other", 1, 0).Err())
	var names []any
	for _, args := range seen.commands {
		if args[0] == "eval" {
			if args[3] != "key" || args[4] == "a token" {
				t.Errorf("the hook saw %v; want the key, but not the arguments", args)
			}
		}
		if args[0] != "hello" { // only some versions show the handshake to hooks
			names = append(names, args[0])
		}
	}
	if want := []any{"eval", "set"}; !reflect.DeepEqual(names, want) {
		t.Errorf("the hook saw %v, want %v", names, want)
	}
	if seen.dials != 1 {
		t.Errorf("%d connections were made, want one for both: a single pool", seen.dials)
	}
}

// New must not change how the client works for its other users.
func TestClientStaysAsItIs(t *testing.T) {
	t.Parallel()
	server, bridge := redistest.Start(t), new(redistest.Bridge)
	synctest.Test(t, func(t *testing.T) {
		opts := &redis.Options{Addr: server.Addr(), ReadTimeout: 300 * time.Millisecond, MaxRetries: -1, Dialer: redistest.GoRedisDialer(t, redis.Version(), bridge.Dial)}
		rdb := connect(t, opts)
		before := *rdb.Options()
		conn := New(rdb)
		after := *rdb.Options()
		assert.Equal(t, before.ContextTimeoutEnabled, after.ContextTimeoutEnabled)
		assert.Equal(t, before.MaxRetries, after.MaxRetries)
		assert.Equal(t, before.ReadTimeout, after.ReadTimeout)
		assert.Equal(t, before.WriteTimeout, after.WriteTimeout)
		bridge.DropTraffic(server.Addr())
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if _, err := conn.Eval(ctx, `return 1`, nil, nil); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Eval: %v", err)
		}
		ctx, cancel = context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		start := time.Now()
		if err := rdb.Ping(ctx).Err(); err == nil || time.Since(start) < 200*time.Millisecond {
			t.Errorf("PING of the client itself: %v after %s, want its own timeout", err, time.Since(start))
		}

		// The client's read timeout also applies to requests of the Conn.
		start = time.Now()
		_, err := conn.Eval(t.Context(), `return 1`, nil, nil)
		if took := time.Since(start); err == nil || took != opts.ReadTimeout {
			t.Errorf("Eval without a deadline: %v after %s, want the client's timeout", err, took)
		}
		assert.NotErrorIs(t, err, context.DeadlineExceeded, "Eval without a deadline")
	})
}

// go-redis still answers its own users after a Conn has used the same pool for requests with short deadlines.
func TestSharedPool(t *testing.T) {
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
				return New(connect(t, &redis.Options{Addr: to.Addr, Protocol: protocol, Dialer: redistest.GoRedisDialer(t, redis.Version(), to.Bridge.Dial)}))
			})
		})
	}
}

// Types that a script can send only after redis.setresp(3) come in the form of RESP2.
func TestRESP3Replies(t *testing.T) {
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
			got, err := conn.Eval(t.Context(), script, nil, nil)
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("RESP%d: %s: got %#v, %v; want %#v", protocol, script, got, err, want)
			}
		}
	}
}

// go-redis limits a dial with its own context. The end of that is not the end of the caller's context.
func TestDialTimeoutIsNotTheContext(t *testing.T) {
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

// A cluster of one node: its client works, and deadlines end its calls.
func TestCluster(t *testing.T) {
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
