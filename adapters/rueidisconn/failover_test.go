package rueidisconn

import (
	"context"
	"crypto/tls"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Once the server has been a replica, requests use a fallback connection that the application's client doesn't
// manage. Closing the Lockkeeper client must close it without waiting for its idle timeout.
func TestClientCloseClosesFallbackConnection(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	conn := New(connect(t, rueidis.ClientOption{InitAddress: []string{s.Addr()}}))
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	require.NoError(t, err)

	s.Do(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.StartKilled(t).Port()))
	_, err = locks.Mutex("orders").Try(t.Context())
	require.Error(t, err, "a replica must not grant locks")
	s.Do(t, "REPLICAOF", "NO", "ONE")
	lease, err := locks.Mutex("orders").Acquire(t.Context())
	require.NoError(t, err)
	require.True(t, conn.fallback.isOpen(), "the setup must open the fallback connection")

	assert.NoError(t, lease.Release(t.Context()))
	assert.NoError(t, locks.Close(t.Context()))

	assert.False(t, conn.fallback.isOpen(), "the connection is still open after Close")
}

// Rueidis pings an idle connection. If the ping gets no reply within ConnWriteTimeout, it closes the connection and
// fails all requests on it, however recent.
// See backgroundPing in https://github.com/redis/rueidis/blob/v1.0.80/pipe.go.
func TestTryRetriesAfterKeepAliveTimeout(t *testing.T) {
	t.Parallel()
	const keepAlive, writeTimeout = time.Second, 10 * time.Second
	tests := []struct {
		name       string
		pipelining bool
	}{
		{name: "idle connection", pipelining: false},
		{name: "pipelined connection", pipelining: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			server := redistest.Start(t)
			synctest.Test(t, func(t *testing.T) {
				t.Cleanup(func() { time.Sleep(time.Minute) }) // goroutines of rueidis outlive its Close
				var oldLink, newLink redistest.Bridge
				var dials atomic.Int32
				conn := New(connect(t, rueidis.ClientOption{
					InitAddress: []string{server.Addr()}, ForceSingleClient: true, PipelineMultiplex: -1,
					AlwaysPipelining: tt.pipelining,
					Dialer:           net.Dialer{KeepAlive: keepAlive},
					ConnWriteTimeout: writeTimeout,
					DialCtxFn: func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
						if dials.Add(1) == 1 {
							return oldLink.Dial(ctx, "tcp", addr)
						}
						return newLink.Dial(ctx, "tcp", addr)
					},
				}))
				locks, err := lockkeeper.New(conn, lockkeeper.Config{})
				require.NoError(t, err)
				oldLink.DropTraffic(server.Addr())
				time.Sleep(keepAlive + writeTimeout - 50*time.Millisecond)

				_, err = locks.Mutex("orders").Try(t.Context())
				assert.NoError(t, err, "Try just before the timeout")
				assert.NoError(t, locks.Close(t.Context()))
			})
		})
	}
}
