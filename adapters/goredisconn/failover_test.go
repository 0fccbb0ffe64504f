package goredisconn_test

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// On a slow network, querying a Sentinel and connecting takes a second. The client must not mistake that for an
// outage and abandon one Sentinel after another. docs/operations/redis.md gives this DialTimeout for slow networks.
func TestSlowSentinelIsNotAbandoned(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	proxy := redistest.NewProxy(t, "")
	routes := make(map[string]string)
	for _, server := range append(s.Servers, s.Sentinels...) {
		routes[server.Addr()] = proxy.Add(t, server.Addr())
	}
	proxy.Delay(100 * time.Millisecond)
	var sentinelDials atomic.Int32
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: s.Name, SentinelAddrs: s.Addrs(), DialTimeout: time.Second, ReadTimeout: time.Second,
		Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
			if slices.Contains(s.Addrs(), addr) {
				sentinelDials.Add(1)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", routes[addr])
		},
	})
	t.Cleanup(func() { _ = rdb.Close() })
	conn := goredisconn.New(rdb)

	redistest.WaitFor(t, "all requests succeed", func() bool {
		// The timeout is long, because go-redis abandons even a healthy Sentinel when it expires.
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
		defer cancel()
		var requests sync.WaitGroup
		errs := make([]error, 8)
		for i := range errs {
			requests.Go(func() { _, errs[i] = conn.Eval(ctx, "return 1", nil, nil) })
		}
		requests.Wait()
		return errors.Join(errs...) == nil
	})

	assert.LessOrEqual(t, sentinelDials.Load(), 60, "the client must keep using Sentinels that respond")
}

func TestSentinelErrorNamesTheOptionToSet(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, redistest.Args("--requirepass", "secret"))

	for name, tt := range map[string]struct{ primary, password, want string }{
		"no password":    {primary: s.Name, want: "a Sentinel requires a password: set SentinelPassword"},
		"wrong password": {primary: s.Name, password: "wrong", want: "see SentinelUsername and SentinelPassword"},
		"unknown primary": {
			primary: "unknown", password: "secret", want: "no Sentinel knows a primary of this name (MasterName)",
		},
	} {
		t.Run(name, func(t *testing.T) {
			rdb := redis.NewFailoverClient(&redis.FailoverOptions{
				MasterName: tt.primary, SentinelAddrs: s.Addrs(), SentinelPassword: tt.password, Password: "secret",
			})
			defer rdb.Close()

			_, err := goredisconn.New(rdb).Eval(t.Context(), "return 1", nil, nil)

			require.Error(t, err)
			if !strings.HasSuffix(err.Error(), tt.want) {
				t.Errorf("got error %q, want one that ends with %q", err, tt.want)
			}
		})
	}
}

// A closedOnce fails the first script with redis.ErrClosed.
type closedOnce struct{ hasFailed atomic.Bool }

func (*closedOnce) DialHook(next redis.DialHook) redis.DialHook { return next }

func (*closedOnce) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (h *closedOnce) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if strings.HasPrefix(cmd.Name(), "eval") && !h.hasFailed.Swap(true) {
			return redis.ErrClosed
		}
		return next(ctx, cmd)
	}
}

// A Sentinel failover closes the connections to the old primary. If one of them is still in its handshake, its request
// fails with redis.ErrClosed. See initConn in https://github.com/redis/go-redis/blob/v9.24.1/redis.go.
func TestClosedConnectionIsNotAClosedClient(t *testing.T) {
	t.Parallel()
	rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(t).Addr()})
	t.Cleanup(func() { _ = rdb.Close() })
	rdb.AddHook(new(closedOnce))

	got, err := goredisconn.New(rdb).Eval(t.Context(), "return 1", nil, nil)

	assert.Equal[any](t, got, int64(1), err)
}

// A keyPrefixer is a hook that rewrites the key of a single command in place.
type keyPrefixer struct{}

func (keyPrefixer) DialHook(next redis.DialHook) redis.DialHook { return next }

func (keyPrefixer) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (keyPrefixer) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	const firstKey = 3 // after EVAL, the script and the number of keys
	return func(ctx context.Context, cmd redis.Cmder) error {
		if args := cmd.Args(); cmd.Name() == "eval" && len(args) > firstKey {
			args[firstKey] = "shop:" + args[firstKey].(string)
		}
		return next(ctx, cmd)
	}
}

func TestResentRequestIsRewrittenOnce(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for name, args := range map[string][]string{"no arguments": nil, "many arguments": make([]string, 50)} {
		t.Run(name, func(t *testing.T) {
			rdb := redis.NewClient(&redis.Options{Addr: server.Addr()})
			defer rdb.Close()
			rdb.AddHook(keyPrefixer{})
			rdb.AddHook(new(closedOnce))

			got, err := goredisconn.New(rdb).Eval(t.Context(), "return KEYS[1]", []string{"orders"}, args)

			assert.Equal[any](t, got, "shop:orders", err)
		})
	}
}
