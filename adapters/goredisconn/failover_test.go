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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// TestSlowSentinel: on a slow network it takes a second to ask a Sentinel and to connect. The client must
// not take that for silence, and leave one Sentinel after the other. docs/operations/redis.md has this
// DialTimeout for slow networks.
func TestSlowSentinel(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t)
	proxy, routes := redistest.NewProxy(t, ""), make(map[string]string)
	for _, server := range append(s.Servers, s.Sentinels...) {
		routes[server.Addr()] = proxy.Add(t, server.Addr())
	}
	proxy.Delay(100 * time.Millisecond)
	var asked atomic.Int32
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName: s.Name, SentinelAddrs: s.Addrs(), DialTimeout: time.Second, ReadTimeout: time.Second,
		Dialer: func(ctx context.Context, _, addr string) (net.Conn, error) {
			if slices.Contains(s.Addrs(), addr) {
				asked.Add(1)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", routes[addr])
		},
	})
	t.Cleanup(func() { _ = rdb.Close() })
	conn := goredisconn.New(rdb)
	redistest.WaitFor(t, "all requests are answered", func() bool {
		ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second) // when it ends, go-redis leaves a healthy Sentinel
		defer cancel()
		var requests sync.WaitGroup
		errs := make([]error, 8)
		for i := range errs {
			requests.Go(func() { _, errs[i] = conn.Eval(ctx, "return 1", nil, nil) })
		}
		requests.Wait()
		return errors.Join(errs...) == nil
	})
	if n := asked.Load(); n > 60 {
		t.Errorf("%d connections to Sentinels: the client has left them while they were answering", n)
	}
}

// TestSentinelRefuses: an error of the Sentinels names the option to set, and does not blame the server.
func TestSentinelRefuses(t *testing.T) {
	t.Parallel()
	s := redistest.StartSentinel(t, redistest.Args("--requirepass", "secret"))
	for _, test := range []struct{ name, password, want string }{
		{s.Name, "", "a Sentinel requires a password: set SentinelPassword"},
		{s.Name, "wrong", "see SentinelUsername and SentinelPassword"},
		{"unknown", "secret", "no Sentinel knows a primary of this name (MasterName)"},
	} {
		rdb := redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: test.name, SentinelAddrs: s.Addrs(), SentinelPassword: test.password, Password: "secret",
		})
		_, err := goredisconn.New(rdb).Eval(t.Context(), "return 1", nil, nil)
		if err == nil || !strings.HasSuffix(err.Error(), test.want) {
			t.Errorf("%+v: %v", test, err)
		}
		_ = rdb.Close()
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
	if got != int64(1) {
		t.Errorf("got %v, %v, want 1", got, err)
	}
}
